/**
 * Stores the granted and waiting lock requests of one partition. A request is a small integer that indexes rows
 * in a typed array, and it retains that number when it is granted. Rarely used fields, such as the lock-delay and the
 * label, are stored in maps.
 */
import { copyInto } from '../base/arrays.ts';
import { assert } from '../base/assert.ts';

const NONE = -1;
const REQUESTS_MIN = 8;
const FIELDS_BYTES = 80;

/** The columns of a request's row. One array for all of them costs fewer cache misses than one each. */
const STATE_AND_MODE = 0;
const LOCK = 1;
const ATTACHMENT = 2;
const SEQUENCE = 3;
const FLOW = 4;
const EPOCH = 5;
const OPERATION = 6;
/** For a request for permits, its limit in the high half and the number of permits in the low half. */
const PERMITS = 7;
const COLUMNS = 8;
/** The state is the low byte of its column, and the mode is the next byte. */
const STATE_MASK = 0xff;
const MODE_SHIFT = 8;

const State = { free: 0, taken: 1, waiting: 2, granted: 3, abandoned: 4 } as const;

export interface RequestInfo {
  readonly attachment: number;
  readonly sequence: number;
  readonly mode: number;
  /**
   * Identifies the sequential task within the client that made the request, for deadlock detection (L10). It is 0 if
   * the client did not specify one.
   */
  readonly flow: number;
}

/** A client that waits for the same holder again within this time is taken to be retrying. */
const RETRY_GAP_MS = 120_000;
const BRIEF_HOLD_MS = 1000;

export class Requests {
  #rows: Int32Array = new Int32Array(REQUESTS_MIN * COLUMNS);
  #sinceMs: Float64Array = new Float64Array(REQUESTS_MIN);
  readonly #delays: Map<number, number> = new Map();
  readonly #labels: Map<number, string> = new Map();
  /** The log time at which the lock-delay of each abandoned request ends (L13). */
  readonly #untilMs: Map<number, number> = new Map();
  /** For holders, the period of the waits that ended without a grant. Only reports use it, so snapshots omit it. */
  readonly #failedWaits: Map<number, { readonly fromMs: number; toMs: number }> = new Map();
  readonly #freed: number[] = [];
  #end = 0;

  get bytes(): number {
    return this.#sinceMs.length * FIELDS_BYTES + (this.#delays.size + this.#labels.size) * 64;
  }

  /** The number of requests in use: holders and waiters. */
  get size(): number {
    return this.#end - this.#freed.length;
  }

  /** All request numbers are below this one. */
  get end(): number {
    return this.#end;
  }

  /** Allocates a request to pass to `LockTable.acquire`, and returns its number. */
  take(attachment: number, sequence: number, mode: number, flow: number): number {
    const request = this.#freed.pop() ?? this.#allocateNumber();
    this.#fill(request, attachment, sequence, mode, flow);
    return request;
  }

  #fill(request: number, attachment: number, sequence: number, mode: number, flow: number): void {
    this.#rows[request * COLUMNS + LOCK] = NONE;
    this.#rows[request * COLUMNS + ATTACHMENT] = attachment;
    this.#rows[request * COLUMNS + SEQUENCE] = sequence;
    this.#rows[request * COLUMNS + STATE_AND_MODE] = State.taken | (mode << MODE_SHIFT);
    this.#rows[request * COLUMNS + FLOW] = flow;
    this.#rows[request * COLUMNS + EPOCH] = 0;
    this.#rows[request * COLUMNS + OPERATION] = 0;
    this.#rows[request * COLUMNS + PERMITS] = 0;
  }

  #allocateNumber(): number {
    const request = this.#end;
    this.#end += 1;
    if (request < this.#sinceMs.length) return request;
    const size = this.#sinceMs.length * 2;
    this.#rows = copyInto(new Int32Array(size * COLUMNS), this.#rows);
    this.#sinceMs = copyInto(new Float64Array(size), this.#sinceMs);
    return request;
  }

  free(request: number): void {
    assert(this.#state(request) !== State.free, 'lock request was freed twice');
    this.#setState(request, State.free);
    if (this.#delays.size > 0) this.#delays.delete(request);
    if (this.#labels.size > 0) this.#labels.delete(request);
    if (this.#untilMs.size > 0) this.#untilMs.delete(request);
    if (this.#failedWaits.size > 0) this.#failedWaits.delete(request);
    this.#freed.push(request);
  }

  recordFailedWait(holder: number, fromMs: number, toMs: number): void {
    const period = this.#failedWaits.get(holder);
    if (period !== undefined && toMs - period.toMs < RETRY_GAP_MS) period.toMs = toMs;
    else if (toMs - this.sinceMs(holder) > BRIEF_HOLD_MS)
      this.#failedWaits.set(holder, { fromMs: Math.max(fromMs, this.sinceMs(holder)), toMs });
  }

  /** Returns for how long clients have been waiting for a holder, giving up and retrying. */
  retriedMs(holder: number, nowMs: number): number {
    const period = this.#failedWaits.get(holder);
    return period !== undefined && nowMs - period.toMs < RETRY_GAP_MS ? period.toMs - period.fromMs : 0;
  }

  #state(request: number): number {
    return (this.#rows[request * COLUMNS + STATE_AND_MODE] as number) & STATE_MASK;
  }

  #setState(request: number, state: number): void {
    this.#rows[request * COLUMNS + STATE_AND_MODE] = state | (this.mode(request) << MODE_SHIFT);
  }

  isWaiting(request: number): boolean {
    return this.#state(request) === State.waiting;
  }

  isGranted(request: number): boolean {
    return this.#state(request) === State.granted;
  }

  /** Returns true if the holder has lost the lock but the key stays locked until the lock-delay ends (L13). */
  isAbandoned(request: number): boolean {
    return this.#state(request) === State.abandoned;
  }

  /** Returns the slot of the lock that the request is for. */
  lock(request: number): number {
    return this.#rows[request * COLUMNS + LOCK] as number;
  }

  /** Returns the attachment slot of the session that made the request, or -1 if the request is abandoned. */
  attachment(request: number): number {
    return this.#rows[request * COLUMNS + ATTACHMENT] as number;
  }

  sequence(request: number): number {
    return this.#rows[request * COLUMNS + SEQUENCE] as number;
  }

  mode(request: number): number {
    return (this.#rows[request * COLUMNS + STATE_AND_MODE] as number) >> MODE_SHIFT;
  }

  flow(request: number): number {
    return (this.#rows[request * COLUMNS + FLOW] as number) >>> 0;
  }

  /** Returns the number of permits that the request is for, or 0 if it is an ordinary lock request (C24). */
  permits(request: number): number {
    return (this.#rows[request * COLUMNS + PERMITS] as number) & 0xffff;
  }

  permitLimit(request: number): number {
    return (this.#rows[request * COLUMNS + PERMITS] as number) >>> 16;
  }

  tokenEpoch(request: number): number {
    return (this.#rows[request * COLUMNS + EPOCH] as number) >>> 0;
  }

  tokenOperation(request: number): number {
    return this.#rows[request * COLUMNS + OPERATION] as number;
  }

  hasToken(request: number, epoch: number, operation: number): boolean {
    return this.#rows[request * COLUMNS + OPERATION] === operation && this.tokenEpoch(request) === epoch;
  }

  /** Returns the log time at which the request was granted, or at which it started waiting. */
  sinceMs(request: number): number {
    return this.#sinceMs[request] as number;
  }

  /**
   * Returns the lock-delay, which is how long the key stays locked after the lock is lost, or 0 if there is none (L13).
   */
  delayMs(request: number): number {
    return this.#delays.size === 0 ? 0 : (this.#delays.get(request) ?? 0);
  }

  /** Returns the longest lock-delay of any request, or 0 if there is none. */
  longestDelayMs(): number {
    let longestMs = 0;
    for (const delayMs of this.#delays.values()) longestMs = Math.max(longestMs, delayMs);
    return longestMs;
  }

  label(request: number): string {
    return this.#labels.size === 0 ? '' : (this.#labels.get(request) ?? '');
  }

  /** Returns the log time at which the lock-delay of an abandoned request ends. */
  untilMs(request: number): number {
    return this.#untilMs.get(request) ?? 0;
  }

  /** The requests whose lock was lost and whose lock-delay has not ended yet. */
  get abandoned(): IterableIterator<number> {
    return this.#untilMs.keys();
  }

  get abandonedCount(): number {
    return this.#untilMs.size;
  }

  setDelay(request: number, delayMs: number): void {
    if (delayMs > 0) this.#delays.set(request, delayMs);
  }

  setLabel(request: number, label: string): void {
    if (label !== '') this.#labels.set(request, label);
  }

  setPermits(request: number, permits: number, limit: number): void {
    this.#rows[request * COLUMNS + PERMITS] = (limit << 16) | permits;
  }

  setLock(request: number, slot: number): void {
    this.#rows[request * COLUMNS + LOCK] = slot;
  }

  setMode(request: number, mode: number): void {
    this.#rows[request * COLUMNS + STATE_AND_MODE] = this.#state(request) | (mode << MODE_SHIFT);
  }

  setSequence(request: number, sequence: number): void {
    this.#rows[request * COLUMNS + SEQUENCE] = sequence;
  }

  grant(request: number, epoch: number, operation: number, nowMs: number): void {
    this.#setState(request, State.granted);
    this.#rows[request * COLUMNS + EPOCH] = epoch;
    this.#rows[request * COLUMNS + OPERATION] = operation;
    this.#sinceMs[request] = nowMs;
  }

  wait(request: number, nowMs: number): void {
    this.#setState(request, State.waiting);
    this.#sinceMs[request] = nowMs;
  }

  abandon(request: number, untilMs: number): void {
    this.#setState(request, State.abandoned);
    this.#rows[request * COLUMNS + ATTACHMENT] = NONE;
    this.#untilMs.set(request, untilMs);
  }

  // ---- for snapshots

  /** The free request numbers. The last one is reused first. */
  get freed(): readonly number[] {
    return this.#freed;
  }

  /**
   * Recreates a request from a snapshot under its original number. The caller must then call `wait`, `grant` or
   * `abandon` to set its state.
   */
  restore(request: number, slot: number, { attachment, sequence, mode, flow }: RequestInfo): void {
    while (this.#end <= request) this.#allocateNumber();
    assert(this.#state(request) === State.free, 'snapshot has a duplicate lock request number');
    this.#fill(request, attachment, sequence, mode, flow);
    this.setLock(request, slot);
  }

  /** Restores the free list from a snapshot, so that all replicas assign the same numbers to new requests. */
  restoreFreed(requests: readonly number[]): void {
    for (const request of requests) {
      while (this.#end <= request) this.#allocateNumber();
      this.#freed.push(request);
    }
  }
}
