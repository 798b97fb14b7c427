/**
 * The client's side of a wave (R32): requests on any keys, its *steps*, that take effect in order. Only the first
 * unfinished step, the *head*, is ever sent or repeated, and it takes the waiting steps after it along. Retries
 * therefore keep the order. The client must not order its calls by key (R29) as well.
 */
import { KeyvalError } from '../../errors.ts';
import { GETK } from '../../protocol/opcode.ts';
import { hasLogEntry } from '../order/pipelining.ts';
import type { RequestParts } from './dispatcher.ts';
import type { Operation, WaveOrder } from './operation.ts';
import { NO_SEQUENCE } from './session.ts';

const UNSENT_TEXT = 'the request was not sent, because an earlier one that it had to follow has failed';

export interface WaveOptions {
  /** The time that each step has once it may be sent. */
  readonly timeoutMs: number;
  /** True to give each GETK a log entry (R30), so that a repeated one cannot see later writes. */
  readonly logsReads: boolean;
}

export interface WaveCalls<T> extends WaveOptions {
  /**
   * The calls to make. Each may submit one request synchronously, and reads later. It never rejects, and resolves with
   * null if it has had no effect and must be made in another way. The wave ends before a call that returns undefined.
   */
  readonly calls: readonly (() => Promise<T | null> | undefined)[];
  /** Returns true if a call may still take effect, or has found no primary. The unsent steps then fail (X9). */
  isOutage(result: T): boolean;
  /** Returns the result of a call that has resolved with null and cannot be withdrawn. It must not run after an outage. */
  repeat(index: number, followsOutage: boolean): Promise<T>;
  /** Receives the results in order. */
  onEnded(result: T, index: number): void;
  /** Ends the wave early. The calls from `index` on have had no effect, and `wasNull` describes the first of them. */
  onWithdrawn(index: number, wasNull: boolean): void;
}

export class Wave implements WaveOrder {
  readonly #parts: RequestParts;
  readonly #options: WaveOptions;
  /** The request of each call, or null for a call that has none. */
  readonly #steps: (Operation | null)[] = [];
  #head = 0;
  /** The indexes of the first step of the latest attempt, and of the step after its last. */
  #sentFrom = -1;
  #sentUntil = 0;
  /** In both states other than `running`, no step is sent any more. */
  #state: 'running' | 'failed' | 'withdrawn' = 'running';

  constructor(parts: RequestParts, options: WaveOptions) {
    this.#parts = parts;
    this.#options = options;
  }

  /** Adds the step of the next call. */
  add(step: Operation | null): void {
    this.#steps.push(step);
    if (step === null) return;
    step.wave = this;
    step.waveIndex = this.#steps.length - 1;
    step.isLogged = this.#options.logsReads && step.opcode === GETK;
    step.copyInput();
    this.#park(step);
  }

  /**
   * Ends the calls in order. If a frame could not order all steps, the others are withdrawn, because their TTLs and
   * checks age. Steps that may be in a log are repeated instead.
   */
  async run<T>(results: readonly Promise<T | null>[], calls: WaveCalls<T>): Promise<void> {
    for (const [index, running] of results.entries()) {
      this.#head = index;
      const head = this.#steps[index];
      if (head && this.#parts.waiting.has(head)) {
        if (index > 0 && this.#tryWithdraw(index)) return calls.onWithdrawn(index, false);
        this.#parts.waiting.wake([head]);
      }
      let result = await running;
      if (result === null && this.#tryWithdraw(index + 1)) return calls.onWithdrawn(index, true);
      result ??= await calls.repeat(index, this.#state === 'failed');
      if (calls.isOutage(result)) this.#state = 'failed';
      calls.onEnded(result, index);
    }
  }

  /** Gives up the steps from `index` on, unless one of them may be in a log. */
  #tryWithdraw(index: number): boolean {
    const { waiting } = this.#parts;
    const steps = this.#steps.slice(index).filter((step) => step !== null);
    const isHarmless = (step: Operation): boolean => !hasLogEntry(step) || (waiting.has(step) && !mayBeInLog(step));
    if (this.#state === 'failed' || !steps.every(isHarmless)) return false;
    this.#state = 'withdrawn';
    waiting.wake(steps);
    return true;
  }

  take(step: Operation): Operation[] {
    const { waiting, endings } = this.#parts;
    if (step.waveIndex !== this.#head && this.#state !== 'withdrawn') this.#park(step);
    else if (this.#state !== 'running') endings.reject(step, new KeyvalError('KV_NO_QUORUM', UNSENT_TEXT));
    else {
      const taken = [step];
      for (let at = this.#head + 1; at < this.#steps.length && this.#mayShare(step); at += 1) {
        const next = this.#steps[at];
        if (next && !(waiting.has(next) && this.#mayShare(next))) break;
        if (next) taken.push(next);
      }
      if (this.#sentFrom < this.#head) this.#startHead(step);
      this.#sentUntil = this.#head + 1;
      return taken;
    }
    return [];
  }

  /** Returns false for a read that the primary has declined to log. No step may be in flight behind it. */
  #mayShare({ opcode, isLogged }: Operation): boolean {
    return opcode !== GETK || isLogged === this.#options.logsReads;
  }

  /** Restarts the timeouts, because each step has the one that it would have if it were sent alone. */
  #startHead(head: Operation): void {
    this.#sentFrom = this.#head;
    head.deadlineMs = this.#parts.clock.monotonicMs() + this.#options.timeoutMs;
    for (let at = this.#head + 1; at < this.#steps.length; at += 1) {
      const step = this.#steps[at];
      if (step) step.deadlineMs = Math.max(step.deadlineMs, head.deadlineMs);
    }
  }

  onTakenAlong(step: Operation): void {
    this.#sentUntil = step.waveIndex + 1;
    step.deadlineMs = (this.#steps[this.#head] as Operation).deadlineMs;
  }

  isEarly({ waveIndex, isLogged }: Operation): boolean {
    if (isLogged) return false;
    if (waveIndex >= this.#sentUntil) return true;
    let previous = waveIndex - 1;
    while (this.#steps[previous] === null) previous -= 1;
    return previous >= this.#sentFrom && !this.#steps[previous]?.done;
  }

  /**
   * Lets a step wait until it is sent with a head. If no attempt of it can be in a log, it can wait for any time, and
   * returns its sequence number, which would hold back the session's other writes (R22).
   */
  #park(step: Operation): void {
    const { waiting, endings } = this.#parts;
    waiting.add(step);
    if (mayBeInLog(step)) return;
    step.deadlineMs = Number.POSITIVE_INFINITY;
    endings.attachmentOf(step)?.acknowledge(step.sequence);
    step.sequence = NO_SEQUENCE;
  }
}

/** Returns true if an earlier attempt of a step that is not in flight may have a log entry. */
function mayBeInLog({ isLogged, attempts, unknown }: Operation): boolean {
  return isLogged ? attempts > 0 : unknown;
}
