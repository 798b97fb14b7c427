/**
 * The client's session: one identity over all partitions (L3). It attaches to a partition before the first write there;
 * sequences, the lowest unanswered sequence and the lease are counted per partition (R22, L3).
 */

import type { Random } from '../../base/ports.ts';
import { SESSION_BYTES } from '../../protocol/client-codec.ts';
import { UNANSWERED_WRITES_MAX } from '../../protocol/limits.ts';
import type { LeaseBoard } from '../renewal/lease-board.ts';
import { PauseDetector } from './pause-detector.ts';

/** Sequences go round the 32-bit integers and leave this one out. */
export const NO_SEQUENCE = 0;

type PartitionListener = (partition: number) => void;

/** What the session is in one partition. */
export class Attachment {
  epoch = 0;
  operation = 0;
  attached = false;
  /** ATCH is under way. */
  attaching = false;
  /** Next sequence to give. */
  #next = 1;
  /** Lowest sequence without an answer. */
  lowestUnanswered = 1;
  /** Those above the lowest unanswered sequence that were answered; null: there was none yet. */
  #answered: Set<number> | null = null;
  /** It was taken for lost, and none has taken its place. */
  #givenUp = false;
  readonly #partition: number;
  readonly #hasRoom: PartitionListener;
  readonly #onVerified: PartitionListener;
  /** Writes are held back until there is room for them. */
  holds = false;
  /** Until this monotonic time, writes are sent without verifying first that the attachment still exists. */
  trustedUntilMs = 0;
  /** The number of replies in which the primary has confirmed an attachment. */
  confirmations = 0;
  /** Writes are waiting for the primary to confirm the attachment or to report it as lost. */
  isVerifying = false;
  #leaseUntilMs = 0;
  /** Where another thread counts the lease, too; null: none does. */
  #board: LeaseBoard | null = null;

  /** `hasRoom` is called while `holds` is set, with the partition, when a sequence may be taken again. */
  constructor(
    partition = 0,
    hasRoom: PartitionListener = () => undefined,
    onVerified: PartitionListener = () => undefined,
  ) {
    this.#onVerified = onVerified;
    this.#partition = partition;
    this.#hasRoom = hasRoom;
  }

  /** The node would refuse another write before the first one is answered. */
  get isFull(): boolean {
    return ((this.#next - this.lowestUnanswered) | 0) >= UNANSWERED_WRITES_MAX;
  }

  /** Monotonic milliseconds until which the node surely keeps the session, counted from when the renewal was sent (L4). */
  get leaseUntilMs(): number {
    return this.#board === null ? this.#leaseUntilMs : this.#board.untilMs(this.#partition);
  }

  /** The present attachment was renewed. */
  renewed(untilMs: number): void {
    this.#leaseUntilMs = Math.max(this.#leaseUntilMs, untilMs);
    this.#board?.affirm(this.#partition, untilMs);
  }

  /** From now on the lease stands on the board, where others may renew it. */
  share(board: LeaseBoard): void {
    if (!board.has(this.#partition)) return;
    if (this.attached) board.begin(this.#partition, this.#leaseUntilMs);
    this.#board = board;
  }

  /** Another thread has heard from the node that it knows the session no longer. */
  get isForgotten(): boolean {
    return this.#board?.isForgotten(this.#partition) === true;
  }

  takeSequence(): number {
    const sequence = this.#next;
    this.#next = (this.#next + 1) | 0;
    if (sequence !== NO_SEQUENCE) return sequence;
    this.answered(NO_SEQUENCE);
    return this.takeSequence();
  }

  /** `sequence` needs no record any more: it was answered, cancelled, or queued as a wait. */
  answered(sequence: number): void {
    if (sequence !== this.lowestUnanswered) {
      if (((sequence - this.lowestUnanswered) | 0) <= 0) return;
      this.#answered ??= new Set();
      this.#answered.add(sequence);
      return;
    }
    do {
      this.lowestUnanswered = (this.lowestUnanswered + 1) | 0;
    } while (this.#answered !== null && this.#answered.size > 0 && this.#answered.delete(this.lowestUnanswered));
    if (this.holds) this.#hasRoom(this.#partition);
  }

  /** The node knows this attachment by its entry. */
  attachedAt(epoch: number, operation: number, leaseUntilMs: number): void {
    const isNew = epoch !== this.epoch || operation !== this.operation;
    this.#givenUp = false;
    this.epoch = epoch;
    this.operation = operation;
    this.attached = true;
    this.attaching = false;
    this.#leaseUntilMs = leaseUntilMs;
    this.#board?.begin(this.#partition, leaseUntilMs);
    if (!isNew) return; // its records are still there: sequences go on
    this.#next = 1;
    this.lowestUnanswered = 1;
    this.#answered = null;
  }

  lost(): void {
    this.attached = false;
    this.#leaseUntilMs = 0;
    this.#board?.end(this.#partition);
    this.#givenUp = true;
    this.trustedUntilMs = 0;
    this.endVerification();
  }

  /** Resumes the writes that wait for a verification. If the attachment is lost, they attach again. */
  endVerification(): void {
    if (!this.isVerifying) return;
    this.isVerifying = false;
    this.#onVerified(this.#partition);
  }

  /**
   * Whether the attachment (epoch, operation) is the one that was taken for lost: a primary had ended it and was deposed
   * before that was committed. What it held is held still, and nobody knows of it here: it has to end for certain.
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
  /** It is only ever lowered, and only if `isLeaseFlexible` is set. */
  leaseMs: number;
  /** True if the session accepts the cluster's limit (`--max-lease`) in place of a longer lease. */
  isLeaseFlexible = false;
  /** The cluster's limit according to the last login. Infinity if that node did not report it. */
  leaseLimitMs: number = Number.POSITIVE_INFINITY;
  #attachments: (Attachment | null)[] = [];
  /** See Attachment. */
  hasRoom: PartitionListener = () => undefined;
  readonly pauses: PauseDetector = new PauseDetector(this);
  /** A write was encoded in the current event-loop turn. */
  hasWritten = false;
  /** Requests a renewal in `partition`. The keep-alive sets it. */
  verify: PartitionListener = () => undefined;
  /** Resumes the writes that wait for the verification of `partition`. The sender sets it. */
  onVerified: PartitionListener = () => undefined;
  #board: LeaseBoard | null = null;

  /** `owner`: with which the ids of all sessions of the client begin. */
  constructor(leaseMs: number, random: Random, owner: Uint8Array) {
    random.fill(this.id);
    this.id.set(owner);
    this.leaseMs = leaseMs;
    this.pauses.onLongPause(() => {
      for (const attachment of this.#attachments) if (attachment) attachment.trustedUntilMs = 0;
    });
  }

  /**
   * Records that the primary of `partition` has confirmed the attachment, in reply to a request sent at `sentAtMs`. The reply to a
   * request from before a long pause may have been in the socket throughout, so it does not restore trust.
   */
  confirm(partition: number, sentAtMs: number, nowMs: number): void {
    const attachment = this.at(partition);
    attachment.confirmations += 1;
    if (sentAtMs >= this.pauses.resumedAtMs) attachment.trustedUntilMs = nowMs + this.leaseMs;
    attachment.endVerification();
  }

  /** Sends the writes that wait for a verification now, so that they precede the end of the session. */
  trustAll(): void {
    for (const partition of this.attached()) {
      this.at(partition).trustedUntilMs = Number.POSITIVE_INFINITY;
      this.at(partition).endVerification();
    }
  }

  at(partition: number): Attachment {
    let found = this.#attachments[partition] ?? null;
    if (found === null) {
      found = new Attachment(
        partition,
        (at) => this.hasRoom(at),
        (at) => this.onVerified(at),
      );
      if (this.#board !== null) found.share(this.#board);
      this.#attachments[partition] = found;
    }
    return found;
  }

  /** Its leases are to be seen, and renewed, by another thread as well. */
  share(board: LeaseBoard): void {
    this.#board = board;
    for (const attachment of this.#attachments) attachment?.share(board);
  }

  /** Partitions it is attached to. */
  attached(): number[] {
    const partitions: number[] = [];
    this.#attachments.forEach((attachment, partition) => {
      if (attachment?.attached) partitions.push(partition);
    });
    return partitions;
  }
}
