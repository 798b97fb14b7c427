/**
 * Shares the event loop fairly among connections, using deficit round robin with a single quantum (Shreedhar & Varghese
 * 1995).
 *
 * The work done for one connection in an event-loop turn is limited. The rest of its input stays buffered and is
 * handled round-robin in later turns. A connection that sends little is served immediately, regardless of the backlog
 * of others.
 *
 * Work is counted in units: one per frame, plus one per 256 bytes received or sent. Units only estimate time, so the
 * size of a round follows the measured duration of the previous one. A write waits for several rounds on its way through
 * the primary, which multiplies any error of the estimate.
 *
 * While the node is congested, connections with a backlog are not served, because their requests would only queue up
 * ahead of those from other clients.
 */
import { FixedQueue } from '../../base/fixed-queue.ts';

/**
 * The work budget of one event-loop turn, which corresponds to a few milliseconds. When it is used up, the node polls
 * its sockets again.
 */
export const TURN_UNITS = 1024;
/** The work units that a connection without a backlog may always spend immediately, however busy the node is. */
export const IMMEDIATE_UNITS = 32;
/** The intended duration of a round for the connections with a backlog, and the least work that a round may do. */
const ROUND_MS = 3;
export const ROUND_UNITS_MIN = 128;
/** The minimum number of work units that a connection with a backlog gets when it is served. */
const QUANTUM_UNITS_MIN = 8;
/**
 * The end-of-turn callback that resets the budget is scheduled only after this much work, because it costs an extra
 * event-loop iteration.
 */
const UNCOUNTED_UNITS: number = TURN_UNITS / 2;
/** The base-2 logarithm of the number of bytes per work unit. */
const UNIT_SHIFT = 8;
/** The base-2 logarithms of how many table slots, lock requests and bytes of bulk work make up one work unit. */
const SLOT_SHIFT = 4;
const REQUEST_SHIFT = 8;
const BULK_SHIFT = 10;
/** The bytes of incomplete frames that a node buffers in one turn, and the senders that continue in each later turn. */
export const TURN_BUFFERED_BYTES: number = 1024 * 1024;
export const TURN_SENDERS = 2;

export interface Sharer {
  /** Handles buffered input for about `units` of work. Returns true if input remains. */
  serve(units: number): boolean;
}

/** The clock by which rounds are measured, and the output batching that they must not hold up. */
export interface Pace {
  monotonicMs(): number;
  /** Sends the output of the current turn before the next round starts. */
  hurry(): void;
}

const UNMEASURED: Pace = { monotonicMs: () => 0, hurry: () => undefined };

/** Returns the work units for one frame whose request and reply total `bytes`. */
export function unitsOf(bytes: number): number {
  return 1 + (bytes >>> UNIT_SHIFT);
}

/** Returns the work units for scanning `slots` table slots. */
export function unitsOfSlots(slots: number): number {
  return slots >>> SLOT_SHIFT;
}

/** Returns the work units for searching through `requests` lock requests. */
export function unitsOfRequests(requests: number): number {
  return requests >>> REQUEST_SHIFT;
}

/** Returns the work units for encoding or hashing `bytes` bytes, or for passing them to a worker thread. */
export function unitsOfBulk(bytes: number): number {
  return bytes >>> BULK_SHIFT;
}

/** Returns the work units that correspond to a measured duration. */
export function unitsOfTime(ms: number): number {
  return Math.floor((ms * TURN_UNITS) / ROUND_MS);
}

export class FairShare {
  readonly #atTurnEnd: (run: () => void) => void;
  readonly #run: () => void;
  readonly #waiting: FixedQueue<Sharer> = new FixedQueue();
  /** The connections that wait to send more of a frame. They add no request yet, so congestion does not stop them. */
  readonly #senders: FixedQueue<Sharer> = new FixedQueue();
  #hasSenders = false;
  #bufferedBytes = 0;
  readonly #isCongested: () => boolean;
  readonly #pace: Pace;
  #roundUnits: number = TURN_UNITS;
  #spent = 0;
  #scheduled = false;
  #isStalled = false;

  /**
   * `atTurnEnd` schedules a callback to run after all pending I/O events have been handled. `isCongested` returns true
   * while the node has more requests in flight than it can complete soon.
   */
  constructor(atTurnEnd: (run: () => void) => void, isCongested: () => boolean = () => false, pace: Pace = UNMEASURED) {
    this.#pace = pace;
    this.#atTurnEnd = atTurnEnd;
    this.#isCongested = isCongested;
    this.#run = (): void => this.#endOfTurn();
  }

  /** The number of connections that have a backlog and are waiting to be served. */
  get waiting(): number {
    return this.#waiting.size;
  }

  /** The work units that a connection without a backlog may spend now. */
  get allowance(): number {
    if (this.#waiting.size > 0) return IMMEDIATE_UNITS;
    return Math.max(IMMEDIATE_UNITS, this.#roundUnits - this.#spent);
  }

  /** Charges the work done for a connection without a backlog to the budget of the current event-loop turn. */
  charge(units: number): void {
    this.#spent += units;
    if (this.#spent >= UNCOUNTED_UNITS) this.#schedule();
  }

  /** Queues a connection that has used up its allowance. Its `serve` method is called in a later round. */
  wait(sharer: Sharer): void {
    this.#waiting.push(sharer);
    if (!this.#isStalled) this.#schedule();
  }

  /** Counts bytes of an incomplete frame. Returns false if the connection must stop reading until it is served. */
  chargeBuffered(sharer: Sharer, bytes: number): boolean {
    this.#bufferedBytes += bytes;
    if (this.#bufferedBytes >= TURN_BUFFERED_BYTES / 2) this.#schedule();
    if (this.#bufferedBytes <= TURN_BUFFERED_BYTES) return true;
    this.#senders.push(sharer);
    this.#hasSenders = true;
    return false;
  }

  #resumeSenders(): void {
    for (let left = Math.min(TURN_SENDERS, this.#senders.size); left > 0; left -= 1) {
      const sharer = this.#senders.shift() as Sharer;
      if (sharer.serve(IMMEDIATE_UNITS)) this.#waiting.push(sharer);
    }
    this.#hasSenders = this.#senders.size > 0;
    if (!this.#hasSenders) return;
    this.#schedule();
    this.#pace.hurry();
  }

  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#atTurnEnd(this.#run);
  }

  /**
   * Resumes serving queued connections if the congestion has ended. Call it whenever in-flight requests may have
   * completed.
   */
  relieved(): void {
    if (!this.#isStalled || this.#isCongested()) return;
    this.#isStalled = false;
    this.#schedule();
  }

  /**
   * Serves one round even while the node is congested, so that queued connections always make progress. Call it on
   * every tick.
   */
  tick(): void {
    if (this.#isStalled) this.#serve();
  }

  #endOfTurn(): void {
    this.#scheduled = false;
    this.#spent = 0;
    this.#bufferedBytes = 0;
    if (this.#hasSenders) this.#resumeSenders();
    if (this.#waiting.size === 0) return;
    this.#isStalled = this.#isCongested();
    if (this.#isStalled) return;
    this.#serve();
    if (this.#waiting.size > 0) this.#schedule();
  }

  #serve(): void {
    const waiting = this.#waiting;
    const { size } = waiting;
    if (size === 0) return;
    const units = this.#roundUnits;
    const quantum = Math.max(QUANTUM_UNITS_MIN, Math.floor(units / size));
    const rounds = Math.min(size, Math.ceil(units / quantum));
    const startMs = this.#pace.monotonicMs();
    for (let round = 0; round < rounds; round += 1) {
      const sharer = waiting.shift() as Sharer;
      if (sharer.serve(quantum)) waiting.push(sharer);
    }
    // The size changes by at most a factor of two, so that a single pause of the process has little effect.
    const factor = Math.min(2, Math.max(1 / 2, ROUND_MS / (this.#pace.monotonicMs() - startMs)));
    this.#roundUnits = Math.min(TURN_UNITS, Math.max(ROUND_UNITS_MIN, Math.floor(units * factor)));
    if (waiting.size > 0) this.#pace.hurry();
  }
}
