/**
 * The client's session, which has one ID across all partitions (L3). The session attaches to a partition before its
 * first write there. Write sequence numbers and the lease are tracked separately for each partition (R22, L3).
 */

import { writeU32 } from '../../base/bytes.ts';
import { origins } from '../../base/origins.ts';
import type { Random } from '../../base/ports.ts';
import { SESSION_BYTES } from '../../protocol/client-codec.ts';
import { UNANSWERED_WRITES_MAX } from '../../protocol/limits.ts';
import type { LeaseBoard } from '../renewal/lease-board.ts';
import type { Operation } from './operation.ts';
import { PauseDetector } from './pause-detector.ts';

/** Marks a request that has no sequence number. Sequence numbers wrap around at 32 bits and skip this value. */
export const NO_SEQUENCE = 0;

/** The distance in sequence numbers between two scans for the numbers that an attachment must skip. */
const SCAN_INTERVAL = 2 ** 24;

type PartitionListener = (partition: number) => void;
type SequenceSource = (partition: number) => readonly number[];

/** A write that was sent directly after the session's first attach request, before the attachment was known (R31). */
export interface FirstWrite {
  readonly write: Operation;
  readonly clusterId: string;
  /**
   * The ticket with which the write was sent. It is null once the ticket is rejected or discarded, so that the write
   * does not belong to the next attachment.
   */
  ticket: Uint8Array | null;
  /** False if the primary has rejected the attach request that preceded the write. */
  mayBeAppended: boolean;
}

/** The state of a session in one partition: whether it is attached, its lease and its write sequence numbers. */
export class Attachment {
  epoch = 0;
  operation = 0;
  attached = false;
  /** True while an attach request (ATCH) is in flight. */
  attaching = false;
  /** True once an attach request has been sent. */
  hasRequested = false;
  /** The pipelined first write until the next attach request succeeds, and otherwise null. */
  first: FirstWrite | null = null;
  /** The next sequence number to assign to a write. */
  #next: number = origins.sequence;
  /** The lowest sequence number that has not been acknowledged yet. */
  lowestUnacknowledged: number = origins.sequence;
  /**
   * The higher sequence numbers that were acknowledged out of order. Null until the first such reply.
   */
  #acknowledged: Set<number> | null = null;
  /** The upcoming sequence numbers that must not be assigned, or null if there are none. */
  #reserved: Set<number> | null = null;
  /** The numbers of the locks and waits that are nearly 2^32 writes old or older, as of the last scan. */
  #veryOld: Set<number> | null = null;
  readonly #lockSequences: SequenceSource;
  /** The number of writes that have failed since a failure last advanced the node's window. */
  failures = 0;
  /** The sequence number that must be passed before another write is sent; see `holdWritesBehind`. */
  #barrier = NO_SEQUENCE;
  /** True if the client has treated this attachment as lost and has not attached again since. */
  #givenUp = false;
  readonly #partition: number;
  readonly #hasRoom: PartitionListener;
  readonly #onVerified: PartitionListener;
  /** True while writes are held back because too many writes are unacknowledged. */
  hasHeldWrites = false;
  /** The size of the replies to logged reads that the replicas may still retain (R30). */
  retainedBytes = 0;
  /** Until this monotonic time, writes are sent without first verifying that the session is still attached. */
  trustedUntilMs = 0;
  /** The number of replies in which the primary has confirmed that the session is attached. */
  confirmations = 0;
  /** True while writes are waiting for the primary to confirm whether the session is still attached. */
  isVerifying = false;
  #leaseUntilMs = 0;
  /** The shared memory in which the renewal thread also tracks the lease. Null if there is no renewal thread. */
  #board: LeaseBoard | null = null;

  /**
   * Creates the state for `partition`. While writes are held back, `hasRoom` is called whenever a sequence number
   * becomes available.
   */
  constructor(
    partition = 0,
    hasRoom: PartitionListener = () => undefined,
    onVerified: PartitionListener = () => undefined,
    lockSequences: SequenceSource = () => [],
  ) {
    this.#lockSequences = lockSequences;
    this.#onVerified = onVerified;
    this.#partition = partition;
    this.#hasRoom = hasRoom;
  }

  /** True if another write must wait, because the limit of unacknowledged writes is reached or a barrier is set. */
  get isFull(): boolean {
    return this.#barrier !== NO_SEQUENCE || ((this.#next - this.lowestUnacknowledged) | 0) >= UNANSWERED_WRITES_MAX;
  }

  /**
   * Holds new writes back until all up to `sequence` are acknowledged. They then make the replicas reject a late attempt
   * of that write (R22).
   */
  holdWritesBehind(sequence: number): void {
    const lowest = this.#barrier === NO_SEQUENCE ? this.lowestUnacknowledged : this.#barrier;
    if (((sequence - lowest) | 0) >= 0) this.#barrier = sequence;
  }

  /**
   * The monotonic time until which the node is guaranteed to retain the session. The lease is counted from when the
   * last successful renewal was sent (L4).
   */
  get leaseUntilMs(): number {
    return this.#board === null ? this.#leaseUntilMs : this.#board.untilMs(this.#partition);
  }

  /** Extends the lease to `untilMs` after a successful renewal. */
  renewed(untilMs: number): void {
    this.#leaseUntilMs = Math.max(this.#leaseUntilMs, untilMs);
    this.#board?.affirm(this.#partition, untilMs);
  }

  /** Moves the lease to the shared-memory `board`, so that the renewal thread can read and extend it. */
  share(board: LeaseBoard): void {
    if (!board.has(this.#partition)) return;
    if (this.attached) board.begin(this.#partition, this.#leaseUntilMs);
    this.#board = board;
  }

  /** True if the node has reported to the renewal thread that the session no longer exists. */
  get isForgotten(): boolean {
    return this.#board?.isForgotten(this.#partition) === true;
  }

  takeSequence(): number {
    const sequence = this.#next;
    this.#next = (this.#next + 1) | 0;
    if ((this.#next & (SCAN_INTERVAL - 1)) === 0 || this.#reserved !== null) this.#skipReserved();
    return sequence;
  }

  /**
   * Skips NO_SEQUENCE and the numbers of locks and waits that are 2^32 writes old. The node identifies those by their
   * numbers, so cancelling a new request with the same number would release the old lock (L5).
   */
  #skipReserved(): void {
    const reserved = this.#reserved ?? new Set();
    for (; ; this.#next = (this.#next + 1) | 0) {
      if (this.#next % SCAN_INTERVAL === 0) this.#scan(reserved);
      if (!reserved.delete(this.#next)) break;
      this.acknowledge(this.#next);
    }
    this.#reserved = reserved.size > 0 ? reserved : null;
  }

  /** Adds the upcoming numbers to skip to `reserved`. Two scans cover each, because one can miss a new grant. */
  #scan(reserved: Set<number>): void {
    const inUse = this.#lockSequences(this.#partition);
    for (const sequence of [NO_SEQUENCE, ...inUse])
      if ((sequence - this.#next) >>> 0 < 2 * SCAN_INTERVAL) reserved.add(sequence);
    this.#veryOld = new Set(inUse.filter((sequence) => reserved.has(sequence) || this.#veryOld?.has(sequence)));
  }

  /**
   * Returns the start of the window to send with the retry or cancellation of a wait. A wait that is 2^32 writes old
   * would look like a new request in the real window, so it gets one that the node recognizes as too far away.
   */
  windowForWait(sequence: number): number {
    return this.#veryOld?.has(sequence) ? (sequence - SCAN_INTERVAL) | 0 : this.lowestUnacknowledged;
  }

  /**
   * Marks `sequence` as acknowledged because its request was completed, cancelled or added to a lock's wait queue. The
   * node may then discard the stored outcome.
   */
  acknowledge(sequence: number): void {
    if (sequence !== this.lowestUnacknowledged) {
      if (((sequence - this.lowestUnacknowledged) | 0) <= 0) return;
      this.#acknowledged ??= new Set();
      this.#acknowledged.add(sequence);
      return;
    }
    do {
      this.lowestUnacknowledged = (this.lowestUnacknowledged + 1) | 0;
    } while (
      this.#acknowledged !== null &&
      this.#acknowledged.size > 0 &&
      this.#acknowledged.delete(this.lowestUnacknowledged)
    );
    if (((this.lowestUnacknowledged - this.#barrier) | 0) > 0) this.#barrier = NO_SEQUENCE;
    if (this.hasHeldWrites) this.#hasRoom(this.#partition);
  }

  /** Records a successful attach. `epoch` and `operation` identify the log entry that created the attachment. */
  attachedAt(epoch: number, operation: number, leaseUntilMs: number): void {
    const isNew = epoch !== this.epoch || operation !== this.operation;
    this.#givenUp = false;
    this.epoch = epoch;
    this.operation = operation;
    this.attached = true;
    this.attaching = false;
    this.#leaseUntilMs = leaseUntilMs;
    this.#board?.begin(this.#partition, leaseUntilMs);
    if (!isNew) return; // The node still has this attachment's state, so the sequence numbers continue.
    this.#next = origins.sequence;
    this.lowestUnacknowledged = origins.sequence;
    this.#acknowledged = null;
    this.#reserved = null;
    this.#veryOld = null;
    this.#barrier = NO_SEQUENCE;
  }

  lost(): void {
    this.attached = false;
    this.#leaseUntilMs = 0;
    this.#board?.end(this.#partition);
    this.#givenUp = true;
    this.trustedUntilMs = 0;
    this.endVerification();
  }

  /**
   * Resumes the writes that were waiting for the session to be verified. If the attachment was lost, they attach again.
   */
  endVerification(): void {
    if (!this.isVerifying) return;
    this.isVerifying = false;
    this.#onVerified(this.#partition);
  }

  /**
   * Returns true if (`epoch`, `operation`) identifies the attachment that the client has already treated as lost. This
   * happens when a primary ended the attachment but was deposed before that change was committed. The attachment still
   * holds locks that the client no longer tracks, so the client must end it explicitly.
   */
  isGivenUp(epoch: number, operation: number): boolean {
    return this.#givenUp && this.epoch === epoch && this.operation === operation;
  }

  is(epoch: number, operation: number): boolean {
    return this.attached && this.epoch === epoch && this.operation === operation;
  }
}

export class Session {
  readonly id: Uint8Array = new Uint8Array(SESSION_BYTES);
  /** The lease duration in milliseconds. It can only decrease, and only if `isLeaseFlexible` is set. */
  leaseMs: number;
  /** True if the session accepts the cluster's limit (`--max-lease`) in place of a longer lease. */
  isLeaseFlexible = false;
  /** The cluster's maximum lease, as reported at the last login. Infinity if the node did not report it. */
  leaseLimitMs: number = Number.POSITIVE_INFINITY;
  /** The shortest lease that needs no renewal thread. A program whose main thread never blocks can lower it. */
  mainRenewalLeaseMs: number = Number.POSITIVE_INFINITY;
  /** True if a write whose outcome is unknown must not take effect after the writes that are submitted later (X9). */
  ordersAmbiguousWrites = false;
  #attachments: (Attachment | null)[] = [];
  /**
   * Resumes the writes that were held back in a partition because too many writes were unacknowledged. Set by `Sender`.
   */
  hasRoom: PartitionListener = () => undefined;
  readonly pauses: PauseDetector = new PauseDetector(this);
  /** True if a write was encoded in the current event-loop turn. */
  hasWritten = false;
  /** Requests an immediate session renewal in a partition. Set by the keep-alive component. */
  verify: PartitionListener = () => undefined;
  /** Resumes the writes that were waiting for the session to be verified in a partition. Set by `Sender`. */
  onVerified: PartitionListener = () => undefined;
  /** Returns the sequence numbers of the session's locks and waits in a partition. Set by `Locks`. */
  lockSequences: SequenceSource = () => [];
  #board: LeaseBoard | null = null;

  /** Creates a session with a random ID that starts with `owner`, the prefix shared by all sessions of this client. */
  constructor(leaseMs: number, random: Random, owner: Uint8Array) {
    random.fill(this.id);
    this.id.set(owner);
    this.leaseMs = leaseMs;
    this.pauses.onLongPause(() => {
      for (const attachment of this.#attachments) if (attachment) attachment.trustedUntilMs = 0;
    });
  }

  /**
   * Records that the primary of `partition` has confirmed the attachment, in reply to a request sent at `sentAtMs`. If
   * the request predates a long process pause, the reply may have been buffered throughout the pause, so the attachment
   * still needs to be verified.
   */
  confirm(partition: number, sentAtMs: number, nowMs: number): void {
    const attachment = this.at(partition);
    attachment.confirmations += 1;
    if (sentAtMs >= this.pauses.resumedAtMs) attachment.trustedUntilMs = nowMs + this.leaseMs;
    attachment.endVerification();
  }

  /**
   * Immediately sends all writes that are waiting for the session to be verified, so that they arrive before the
   * session is closed.
   */
  trustAll(): void {
    for (const partition of this.attached()) {
      this.at(partition).trustedUntilMs = Number.POSITIVE_INFINITY;
      this.at(partition).endVerification();
    }
  }

  /** Prevents the retry of first writes. Call it before closing the session, which a primary may forget (R31). */
  discardTickets(): void {
    for (const attachment of this.#attachments) if (attachment?.first) attachment.first.ticket = null;
  }

  at(partition: number): Attachment {
    let found = this.#attachments[partition] ?? null;
    if (found === null) {
      found = new Attachment(
        partition,
        (at) => this.hasRoom(at),
        (at) => this.onVerified(at),
        (at) => this.lockSequences(at),
      );
      if (this.#board !== null) found.share(this.#board);
      this.#attachments[partition] = found;
    }
    return found;
  }

  /** Moves the session's leases to the shared-memory `board`, so that the renewal thread can read and extend them. */
  share(board: LeaseBoard): void {
    this.#board = board;
    for (const attachment of this.#attachments) attachment?.share(board);
  }

  /** Returns the time at which the first of the session's leases expires, or Infinity if it is attached nowhere. */
  earliestLeaseEndMs(): number {
    let earliestMs = Number.POSITIVE_INFINITY;
    for (let partition = 0; partition < this.#attachments.length; partition += 1) {
      const attachment = this.#attachments[partition];
      if (attachment?.attached) earliestMs = Math.min(earliestMs, attachment.leaseUntilMs);
    }
    return earliestMs;
  }

  /**
   * Returns the partitions to which the session is attached, and optionally those where a first write may attach it.
   */
  attached(includesPending = false): number[] {
    const partitions: number[] = [];
    this.#attachments.forEach((attachment, partition) => {
      if (attachment?.attached || (includesPending && attachment?.first)) partitions.push(partition);
    });
    return partitions;
  }
}

/** Encodes the sequence number by which cancel (CNCL) and watch (WANT) requests refer to an earlier request. */
export function sequenceBytes(sequence: number): Uint8Array {
  const bytes = new Uint8Array(4);
  writeU32(bytes, 0, sequence);
  return bytes;
}
