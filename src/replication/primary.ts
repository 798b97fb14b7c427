/**
 * The primary role of a partition replica for one epoch. It appends entries, tracks the other replicas'
 * acknowledgements and advances the commit point (PacificA, MSR-TR-2008-25, §2.3). It does no I/O: the caller sends and
 * applies the entries.
 *
 *     first … commit … match … sent … next        log positions; each follower has its own `match` and `sent`
 *
 * An entry is committed once every member of the in-sync set, and of any proposed in-sync set, has it. Nothing commits
 * while the set is smaller than the configured minimum (R5). The primary serves no requests until the barrier, the
 * first entry of its epoch, is committed (R11). Entries retain the epoch in which they were appended, and a follower
 * whose log diverges is rewound to the last common entry (R15).
 */
import { assert } from '../base/assert.ts';
import { writeU32 } from '../base/bytes.ts';
import { origins } from '../base/origins.ts';
import { EntryKind } from './entry-kind.ts';
import { Follower, FollowerState } from './follower.ts';
import type { Replica } from './replica.ts';

/** The highest operation number, which must fit a signed 32-bit integer. */
const OPERATION_MAX = 2 ** 31 - 1;

/**
 * The number of log entries after which an epoch accepts no new work. The remaining operation numbers let a step that
 * appends many entries, such as ending all overdue lock waits, finish.
 */
export const OPERATIONS_PER_EPOCH_MAX: number = 2 ** 31 - 2 ** 24;

/** The primary requests a new epoch when only this many operation numbers remain. */
const SPARE_OPERATIONS = 2 ** 24;

export class Primary {
  readonly replica: Replica;
  readonly epoch: number;
  /** The log position of the barrier, which is the first entry of this epoch. */
  readonly barrier: number;
  readonly followers: Follower[] = [];
  /** True while the in-sync set is smaller than the configured minimum, so that no entry may commit (R5, R7). */
  frozen = false;
  readonly #operationsMax: number;

  /** Starts the epoch by appending its barrier entry, which records the revision of the preceding entry (R11, R15). */
  constructor(replica: Replica, epoch: number, timeMs: number, operationsMax: number = OPERATIONS_PER_EPOCH_MAX) {
    const { epoch: lastEpoch, operation: lastOperation } = replica.last;
    assert(epoch > lastEpoch, 'a new primary must have a higher epoch than the last log entry');
    replica.promise(epoch);
    this.replica = replica;
    this.epoch = epoch;
    // Tests lower the limit only after an epoch without writes. Otherwise, a busy partition would change epochs
    // constantly.
    this.#operationsMax = operationsMax - (lastOperation <= 1 ? origins.usedOperations : 0);
    this.barrier = replica.log.next;
    const body = new Uint8Array(8);
    writeU32(body, 0, lastEpoch);
    writeU32(body, 4, lastOperation);
    this.#append(EntryKind.barrier, timeMs, body, 0, body.length);
    replica.epochs.add(epoch, this.barrier);
  }

  get commit(): number {
    return this.replica.commit;
  }

  get sentAll(): boolean {
    return this.followers.every(({ sent }) => sent === this.replica.log.next);
  }

  /** Starts tracking a replica whose log contents are not known yet, and returns its progress record. */
  follow(member: number): Follower {
    assert(this.follower(member) === null, 'the node is already a follower of this primary');
    const follower = new Follower(member);
    follower.sent = this.#initialSendPosition;
    this.followers.push(follower);
    return follower;
  }

  follower(member: number): Follower | null {
    for (let index = 0; index < this.followers.length; index += 1) {
      const one = this.followers[index] as Follower;
      if (one.member === member) return one;
    }
    return null;
  }

  unfollow(member: number): void {
    const at = this.followers.findIndex((one) => one.member === member);
    if (at >= 0) this.followers.splice(at, 1);
  }

  /** True once the first entry of this epoch is committed. The primary may serve requests only from then on (R11). */
  get serving(): boolean {
    return this.replica.commit > this.barrier;
  }

  /** True if the epoch's operation numbers are used up, so that new work must wait for the next epoch. */
  get exhausted(): boolean {
    return this.replica.log.next - this.barrier >= this.#operationsMax;
  }

  /** True if the epoch's operation numbers are nearly used up, so that the primary should request a new epoch. */
  get needsNewEpoch(): boolean {
    const used = this.replica.log.next - this.barrier;
    return used >= this.#operationsMax - Math.min(SPARE_OPERATIONS, this.#operationsMax / 2);
  }

  /** Appends an entry to the log and returns its position. */
  append(kind: number, timeMs: number, source: Uint8Array, start: number, end: number): number {
    assert(this.serving, 'cannot append before the first entry of the epoch is committed (R11)');
    assert(this.replica.log.next - this.barrier < OPERATION_MAX, 'the operation numbers of this epoch are exhausted');
    return this.#append(kind, timeMs, source, start, end);
  }

  #append(kind: number, timeMs: number, source: Uint8Array, start: number, end: number): number {
    const { replica } = this;
    const { log } = replica;
    if (timeMs > replica.lastTimeMs) replica.lastTimeMs = timeMs;
    return log.append(this.epoch, log.next - this.barrier + 1, kind, replica.lastTimeMs, source, start, end);
  }

  /**
   * Returns false if the revision belongs to this epoch but has not been appended. Returns true for any other epoch.
   */
  hasAppended(epoch: number, operation: number): boolean {
    return epoch !== this.epoch || this.barrier + operation <= this.replica.log.next;
  }

  /**
   * Records that a follower has all entries up to revision (epoch, operation). Returns true if the commit point
   * advanced.
   */
  onAcknowledged(follower: Follower, epoch: number, operation: number): boolean {
    if (epoch !== this.epoch || operation < 1) return false;
    const held = this.barrier + operation;
    assert(held <= this.replica.log.next, 'a follower acknowledged an entry that was never sent');
    // A late acknowledgement must not cancel a snapshot, because an idle partition would never request another one.
    if (follower.state !== FollowerState.needsSnapshot || held >= this.replica.log.first)
      follower.state = FollowerState.following;
    if (held <= follower.match) return false;
    follower.match = held;
    if (follower.sent < held) follower.sent = held;
    return follower.mustHold && this.advance();
  }

  /**
   * Handles a follower's report that its log can match only up to (epoch, operation). Replication resumes after the
   * last common entry, or with a snapshot if the entries after it have been discarded (R15).
   */
  onMismatch(follower: Follower, epoch: number, operation: number): void {
    const { log, epochs } = this.replica;
    const common = epochs.lastNotAbove(epoch, operation, log.next);
    const after = epochs.after(common.epoch, common.operation, log.next);
    if (after < log.first) {
      follower.state = FollowerState.needsSnapshot;
      follower.sent = log.next;
      return;
    }
    if (follower.state === FollowerState.needsSnapshot) follower.state = FollowerState.unknown;
    // The report may be stale, in which case the follower acknowledges again.
    if (after < follower.match) follower.match = after;
    follower.sent = after;
  }

  /**
   * The position from which to send to a follower whose log is unknown. Most followers have everything before the
   * barrier.
   */
  get #initialSendPosition(): number {
    const { log } = this.replica;
    return this.barrier < log.first ? log.next : this.barrier;
  }

  /** Rewinds a follower's send position after a reconnect, because unacknowledged entries may have been lost. */
  resend(follower: Follower): void {
    if (follower.state === FollowerState.following && follower.match >= this.replica.log.first) {
      follower.sent = follower.match;
      return;
    }
    follower.state = FollowerState.unknown;
    follower.sent = this.#initialSendPosition;
  }

  /** Resets the progress of a follower that has lost its data, for example in a restart (R4). */
  resetFollower(follower: Follower): void {
    follower.match = 0;
    follower.state = FollowerState.unknown;
    follower.sent = this.#initialSendPosition;
  }

  /**
   * Advances the commit point to the lowest position that all required followers have acknowledged. Returns true if it
   * moved.
   */
  advance(): boolean {
    if (this.frozen) return false;
    const { replica, followers } = this;
    let commit = replica.log.next;
    for (let index = 0; index < followers.length; index += 1) {
      const follower = followers[index] as Follower;
      if (follower.mustHold && follower.match < commit) commit = follower.match;
    }
    if (commit <= replica.commit || commit <= this.barrier) return false;
    replica.commit = commit;
    return true;
  }

  /** The operation number of the last committed entry of this epoch, or 0 if none is committed yet. */
  get commitOperation(): number {
    return Math.max(0, this.replica.commit - this.barrier);
  }
}
