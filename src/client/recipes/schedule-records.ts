/**
 * Changes the keys of a schedule without its lock. Each change is derived from a read, and repeated after a conflict.
 */
import type { KeyvalError } from '../../errors.ts';
import type { Entry } from '../connection/reply-decoders.ts';
import type { RequestOptions } from '../input/request-options.ts';
import type { Started } from './schedule-plan.ts';
import {
  type Control,
  CRASHED,
  HISTORY_BYTES_MAX,
  HISTORY_RUNS_MAX,
  type History,
  includeAttempt,
  isFinalFailure,
  isSameAttempt,
  type ManualRun,
  parseControl,
  parseHistory,
  parseRestoreTime,
  parseState,
  type ScheduleAttempt,
  type ScheduleHistoryEntry,
  type ScheduleState,
  scheduleKeys,
} from './schedule-state.ts';
import type { StateView } from './state-view.ts';

const CONFLICTS_MAX = 20;
/** The length to which errors are cut if their JSON escapes would make a history too large. */
const SHORT_ERROR_LENGTH = 200;

type View = Pick<StateView, 'getEntry' | 'put'>;
type Reading = Promise<Pick<Entry<string>, 'value' | 'revision'> | null>;

/** The attempts at one occurrence, according to the state and the history. */
interface Attempts {
  readonly count: number;
  readonly success: ScheduleAttempt | null;
  readonly hasRetry: boolean;
  /** True if the time is within a range of occurrences that never started. */
  readonly isSkipped: boolean;
}

/** @internal */
export class ScheduleRecords {
  readonly #view: View;
  readonly keys: ReturnType<typeof scheduleKeys>;
  readonly #options: RequestOptions | undefined;
  /** The state as the current run has written it, which saves a read and a conflict between the run's own changes. */
  #state: Reading | undefined;
  /** The history as the current run has read or written it. */
  #history: Reading | undefined;

  constructor(view: View, name: string, options?: RequestOptions) {
    this.#view = view;
    this.keys = scheduleKeys(name);
    this.#options = options;
  }

  #read(key: string): Reading {
    return this.#view.getEntry(key, this.#options);
  }

  /** Stores the result of `change`, unless that is null. Returns the resulting entry. */
  async #change(
    key: string,
    change: (value: string | undefined) => object | null,
    first: Reading = this.#read(key),
  ): Reading {
    for (let conflicts = 0, entry = await first; ; entry = await this.#read(key)) {
      const value = change(entry?.value);
      if (value === null) return entry;
      const text = JSON.stringify(value);
      try {
        const revision = await this.#view.put(key, text, { ...this.#options, ifRevision: entry?.revision ?? 0n });
        return { value: text, revision };
      } catch (error) {
        if ((error as KeyvalError).code !== 'KV_CONFLICT' || ++conflicts > CONFLICTS_MAX) throw error;
      }
    }
  }

  async readState(): Promise<ScheduleState | null> {
    return parseState((await this.#read(this.keys.state))?.value);
  }

  /** Returns the time at which `keyval restore` has created the state, or 0. */
  async readRestoreTime(): Promise<number> {
    return parseRestoreTime((await this.#read(this.keys.restore))?.value);
  }

  changeState(change: (state: ScheduleState | null) => ScheduleState | null): Reading {
    const first = this.#state?.catch(() => this.#read(this.keys.state));
    this.#state = undefined;
    return this.#change(this.keys.state, (value) => change(parseState(value)), first);
  }

  /** Takes note of the state with which an attempt has started. */
  onAttemptStarted(value: string, revision: bigint): void {
    this.#state = Promise.resolve({ value, revision });
  }

  changeControl(change: (control: Control) => Control | null): Reading {
    return this.#change(this.keys.control, (value) => change(parseControl(value)));
  }

  async readAttempts(scheduledAtMs: number): Promise<Attempts> {
    const [state, history] = await Promise.all([this.readState(), this.#read(this.keys.history)]);
    const { runs } = parseHistory(history?.value);
    const all = [state?.last ?? [], runs].flat();
    const own = all.filter((run) => run.scheduledAtMs === scheduledAtMs);
    const success = own.find(({ result }) => result === 'succeeded') ?? null;
    const hasRetry = state?.last?.scheduledAtMs === scheduledAtMs && !isFinalFailure(state);
    const isSkipped =
      own.some(({ attempt }) => attempt === 0) ||
      runs.some((run) => run.scheduledAtMs <= scheduledAtMs && scheduledAtMs < (run.skippedUntilMs ?? 0));
    return { hasRetry, isSkipped, count: own.reduce((count, { attempt }) => Math.max(count, attempt), 0), success };
  }

  /** Stores the result of an attempt, unless a later attempt has started. */
  async endAttempt({ last, retries, retryAtMs }: Started): Promise<void> {
    await this.changeState((state) =>
      state && isSameAttempt(last, state.last) ? { ...state, last, retries, retryAtMs } : null,
    );
  }

  /** Notes that a shutdown has interrupted the attempt, so that it does not count if it never gets a result. */
  markInterrupted(attempt: ScheduleAttempt, nowMs: number): Reading {
    this.#state = this.changeState((state) =>
      state?.last?.result === 'running' && isSameAttempt(attempt, state.last) ? { ...state, retryAtMs: nowMs } : null,
    );
    return this.#state;
  }

  /** Stores the result of a manual run. If it has completed the latest occurrence, that is not retried any more. */
  async endManualRun(requested: ManualRun, ended: ScheduleAttempt, isHandedOver: boolean): Promise<void> {
    const isDone = ended.result === 'succeeded';
    await this.changeState((state) =>
      state?.last?.scheduledAtMs === ended.scheduledAtMs && state.last.result === 'failed'
        ? { ...state, last: ended, retryAtMs: isDone ? null : state.retryAtMs }
        : null,
    );
    const manual = { ...requested, ...(isHandedOver ? { interruptions: (requested.interruptions ?? 0) + 1 } : ended) };
    await this.changeControl((control) => {
      const failingAtMs = isDone && control.failedAtMs === ended.scheduledAtMs ? null : control.failingAtMs;
      return isSameAttempt(ended, control.manual) ? { ...control, failingAtMs, manual } : null;
    });
  }

  /** Starts the read for the next change of the history, which saves a round trip before a run. */
  prefetchHistory(): void {
    this.#history = this.#read(this.keys.history);
    this.#history.catch(() => undefined);
  }

  /**
   * Adds one run or several (newest first), and the state's `previous` attempt if that is missing. The caller holds the
   * lock, so all earlier runs without a result have lost it.
   */
  addRun(run: ScheduleHistoryEntry | ScheduleHistoryEntry[] | null, previous: ScheduleAttempt | null = null): Reading {
    this.#history = this.#changeHistory((runs) =>
      [
        run ?? [],
        includeAttempt(runs, previous).map((one) => (one.result === 'running' ? { ...one, ...CRASHED } : one)),
      ].flat(),
    );
    return this.#history;
  }

  /** Stores the result of a run, also if its start could not be stored. */
  endRun(run: ScheduleHistoryEntry): Reading {
    return this.#changeHistory((runs) => {
      const index = runs.findIndex((one) => isSameAttempt(one, run) && one.startedAtMs === run.startedAtMs);
      if (index >= 0) return runs.with(index, run);
      const newer = runs.findLastIndex((one) => (one.startedAtMs ?? 0) > (run.startedAtMs ?? 0));
      return runs.toSpliced(newer + 1, 0, run);
    });
  }

  #changeHistory(change: (runs: History['runs']) => History['runs']): Reading {
    const first = this.#history?.catch(() => this.#read(this.keys.history));
    this.#history = undefined;
    return this.#change(this.keys.history, (value) => limitHistory(change(parseHistory(value).runs)), first);
  }
}

function limitHistory(all: History['runs']): History {
  const runs = all.slice(0, HISTORY_RUNS_MAX);
  if (Buffer.byteLength(JSON.stringify({ runs })) <= HISTORY_BYTES_MAX) return { runs };
  return {
    runs: runs.map((run) => ({ ...run, error: run.error?.slice(0, SHORT_ERROR_LENGTH).toWellFormed() ?? null })),
  };
}
