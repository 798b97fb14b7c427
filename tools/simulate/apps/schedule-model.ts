/**
 * Checks the committed writes of one schedule, and that each call of its callback belongs to a stored start. A
 * partition that restarts may have lost its successes and its pause, so the model then forgets them too.
 */
import type { ScheduledRun } from '../../../src/client/recipes/schedule.ts';
import {
  isSameAttempt,
  type ManualRun,
  parseControl,
  parseState,
  type ScheduleAttempt,
  scheduleKeys,
} from '../../../src/client/recipes/schedule-state.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import type { Ledger } from '../coordination/ledger.ts';
import { followPartition, valueIn } from '../recipes/recipe.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';

type Attempt = ScheduleAttempt | ManualRun;

function isStart(now: Attempt | null, before: Attempt | null): now is Attempt {
  return now?.result === 'running' && !(before?.result === 'running' && isSameAttempt(now, before));
}

export class ScheduleModel extends RunPart {
  readonly name: string;
  /** The latest occurrence whose success is in the state. */
  succeededAtMs = 0;
  last: ScheduleAttempt | null = null;
  manual: ManualRun | null = null;
  readonly #keys: Readonly<Record<'state' | 'control', Buffer>>;
  readonly #successes: Set<number> = new Set();
  /** The stored starts whose callbacks have not been called. */
  readonly #starts: Attempt[] = [];
  /** The request times of the manual runs that have never started, and of those that a pause has cancelled. */
  readonly #waiting: Set<number> = new Set();
  #cancelled: Set<number> = new Set();
  #isPaused = false;
  #restarts = 0;

  constructor(load: Workload, ledger: Ledger, name: string) {
    super(load);
    this.name = name;
    const { state, control } = scheduleKeys(name);
    this.#keys = { state: Buffer.from(state), control: Buffer.from(control) };
    followPartition(ledger, load.names.partitionOf(name), (keys, _, isRestart) => this.#onEntry(keys, isRestart));
  }

  /** Returns the function to call when the pause has been acknowledged. */
  onPauseSent(): () => void {
    const restarts = this.#restarts;
    return () => {
      if (restarts !== this.#restarts) return;
      this.#isPaused = true;
      this.#cancelled = new Set(this.#waiting);
    };
  }

  onResumeSent(): void {
    this.#isPaused = false;
  }

  onCallback({ scheduledAt, attempt }: ScheduledRun): void {
    const run = { scheduledAtMs: scheduledAt.getTime(), attempt };
    const index = this.#starts.findIndex((start) => isSameAttempt(start, run));
    if (index < 0) this.#fail('C46: run without a stored start', run);
    else this.#starts.splice(index, 1);
  }

  #onEntry(state: PartitionState, isRestart: boolean): void {
    const last = parseState(valueIn(state, this.#keys.state))?.last ?? null;
    const { manual } = parseControl(valueIn(state, this.#keys.control));
    if (isRestart) {
      this.#restarts += 1;
      this.#isPaused = false;
      for (const set of [this.#successes, this.#waiting, this.#cancelled]) set.clear();
    } else {
      this.#checkState(last);
      this.#checkManualRun(manual);
    }
    for (const [kind, now] of [
      ['last', last],
      ['manual', manual],
    ] as const) {
      if (now?.result !== this[kind]?.result) this.world.trace.line(this.name, `${kind} is ${JSON.stringify(now)}`);
      if (now?.result === 'succeeded') this.#successes.add(now.scheduledAtMs);
    }
    if (last?.result === 'succeeded') this.succeededAtMs = last.scheduledAtMs;
    this.last = last;
    this.manual = manual;
  }

  #checkState(last: ScheduleAttempt | null): void {
    const movedMs = (last?.scheduledAtMs ?? 0) - (this.last?.scheduledAtMs ?? 0);
    if (movedMs < 0) this.#fail('C46: watermark moved back', last);
    if (last === null) return;
    // Only the start of an occurrence, or the record that it is too late, may move it. Occurrences are at full seconds.
    const isOccurrence = last.scheduledAtMs % 1000 === 0 && last.attempt === (last.result === 'running' ? 1 : 0);
    if (movedMs > 0 && !isOccurrence) this.#fail('C50: watermark moved without an occurrence', last);
    if (isStart(last, this.last)) this.#onStart(last, this.#isPaused);
  }

  #checkManualRun(manual: ManualRun | null): void {
    if (manual !== null && manual.requestedAtMs !== this.manual?.requestedAtMs) this.#waiting.add(manual.requestedAtMs);
    if (!isStart(manual, this.manual)) return;
    this.#waiting.delete(manual.requestedAtMs);
    this.counters.operation('manual start', 'ok');
    this.#onStart(manual, this.#cancelled.has(manual.requestedAtMs));
  }

  #onStart(start: Attempt, isForbidden: boolean): void {
    if (isForbidden) this.#fail('C50: start after a pause', start);
    if (this.#successes.has(start.scheduledAtMs)) this.#fail('C46: success repeated', start);
    this.#starts.push(start);
  }

  #fail(rule: string, attempt: object | null): void {
    this.world.fail(rule, `'${this.name}' has ${JSON.stringify(attempt)} after ${JSON.stringify(this.last)}`);
  }
}
