/**
 * Stores the granted and waiting lock requests of one partition. A request is a small integer that indexes typed
 * arrays, and it retains that number when it is granted. Rarely used fields, such as the lock-delay and the label, are
 * stored in maps.
 */
import { assert } from '../base/assert.ts';

const NONE = -1;
const REQUESTS_MIN = 8;
const FIELDS_BYTES = 76;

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

export class Requests {
  #states: Uint8Array = new Uint8Array(REQUESTS_MIN);
  #locks: Int32Array = new Int32Array(REQUESTS_MIN);
  #attachments: Int32Array = new Int32Array(REQUESTS_MIN);
  #sequences: Int32Array = new Int32Array(REQUESTS_MIN);
  #modes: Uint8Array = new Uint8Array(REQUESTS_MIN);
  #flows: Uint32Array = new Uint32Array(REQUESTS_MIN);
  #epochs: Uint32Array = new Uint32Array(REQUESTS_MIN);
  #operations: Int32Array = new Int32Array(REQUESTS_MIN);
  #sinceMs: Float64Array = new Float64Array(REQUESTS_MIN);
  readonly #delays: Map<number, number> = new Map();
  readonly #labels: Map<number, string> = new Map();
  /** The log time at which the lock-delay of each abandoned request ends (L13). */
  readonly #untilMs: Map<number, number> = new Map();
  readonly #freed: number[] = [];
  #end = 0;

  get bytes(): number {
    return this.#states.length * FIELDS_BYTES + (this.#delays.size + this.#labels.size) * 64;
  }

  /** The number of requests in use: holders and waiters. */
  get size(): number {
    return this.#end - this.#freed.length;
  }

  /** Allocates a request to pass to `LockTable.acquire`, and returns its number. */
  take(attachment: number, sequence: number, mode: number, flow: number): number {
    const request = this.#freed.pop() ?? this.#allocateNumber();
    this.#states[request] = State.taken;
    this.#fill(request, attachment, sequence, mode, flow);
    return request;
  }

  #fill(request: number, attachment: number, sequence: number, mode: number, flow: number): void {
    this.#locks[request] = NONE;
    this.#attachments[request] = attachment;
    this.#sequences[request] = sequence;
    this.#modes[request] = mode;
    this.#flows[request] = flow;
    this.#epochs[request] = 0;
    this.#operations[request] = 0;
  }

  #allocateNumber(): number {
    const request = this.#end;
    this.#end += 1;
    if (request < this.#states.length) return request;
    const size = this.#states.length * 2;
    this.#states = copyInto(this.#states, new Uint8Array(size));
    this.#locks = copyInto(this.#locks, new Int32Array(size));
    this.#attachments = copyInto(this.#attachments, new Int32Array(size));
    this.#sequences = copyInto(this.#sequences, new Int32Array(size));
    this.#modes = copyInto(this.#modes, new Uint8Array(size));
    this.#flows = copyInto(this.#flows, new Uint32Array(size));
    this.#epochs = copyInto(this.#epochs, new Uint32Array(size));
    this.#operations = copyInto(this.#operations, new Int32Array(size));
    this.#sinceMs = copyInto(this.#sinceMs, new Float64Array(size));
    return request;
  }

  free(request: number): void {
    assert(this.#states[request] !== State.free, 'lock request was freed twice');
    this.#states[request] = State.free;
    if (this.#delays.size > 0) this.#delays.delete(request);
    if (this.#labels.size > 0) this.#labels.delete(request);
    if (this.#untilMs.size > 0) this.#untilMs.delete(request);
    this.#freed.push(request);
  }

  isWaiting(request: number): boolean {
    return this.#states[request] === State.waiting;
  }

  isGranted(request: number): boolean {
    return this.#states[request] === State.granted;
  }

  /** Returns true if the holder has lost the lock but the key stays locked until the lock-delay ends (L13). */
  isAbandoned(request: number): boolean {
    return this.#states[request] === State.abandoned;
  }

  /** Returns the slot of the lock that the request is for. */
  lock(request: number): number {
    return this.#locks[request] as number;
  }

  /** Returns the attachment slot of the session that made the request, or -1 if the request is abandoned. */
  attachment(request: number): number {
    return this.#attachments[request] as number;
  }

  sequence(request: number): number {
    return this.#sequences[request] as number;
  }

  mode(request: number): number {
    return this.#modes[request] as number;
  }

  flow(request: number): number {
    return this.#flows[request] as number;
  }

  tokenEpoch(request: number): number {
    return this.#epochs[request] as number;
  }

  tokenOperation(request: number): number {
    return this.#operations[request] as number;
  }

  hasToken(request: number, epoch: number, operation: number): boolean {
    return this.#operations[request] === operation && this.#epochs[request] === epoch;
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

  setLock(request: number, slot: number): void {
    this.#locks[request] = slot;
  }

  setMode(request: number, mode: number): void {
    this.#modes[request] = mode;
  }

  setSequence(request: number, sequence: number): void {
    this.#sequences[request] = sequence;
  }

  grant(request: number, epoch: number, operation: number, nowMs: number): void {
    this.#states[request] = State.granted;
    this.#epochs[request] = epoch;
    this.#operations[request] = operation;
    this.#sinceMs[request] = nowMs;
  }

  wait(request: number, nowMs: number): void {
    this.#states[request] = State.waiting;
    this.#sinceMs[request] = nowMs;
  }

  abandon(request: number, untilMs: number): void {
    this.#states[request] = State.abandoned;
    this.#attachments[request] = NONE;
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
    assert(this.#states[request] === State.free, 'snapshot has a duplicate lock request number');
    this.#states[request] = State.taken;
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

function copyInto<T extends Int32Array | Uint32Array | Float64Array | Uint8Array>(old: T, larger: T): T {
  larger.set(old);
  return larger;
}
