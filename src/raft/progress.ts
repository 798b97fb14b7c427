/**
 * The Raft leader's record of one follower's replication progress (modelled on `tracker/progress.go` in etcd-io/raft).
 * A follower is in one of three states:
 *
 *     probe       The leader sends one append at a time until it finds the index at which the logs match.
 *                 An accepted append switches to `replicate`.
 *     replicate   The leader pipelines appends, up to the limits of `InFlight`. A rejection switches to `probe`.
 *     snapshot    The follower needs entries that have been compacted, so the leader has sent it a snapshot.
 *                 An acknowledgement switches to `replicate`, and a timeout to `probe`.
 */

import { assert } from '../base/assert.ts';
import { FixedQueue } from '../base/fixed-queue.ts';
import type { Entry, NodeId } from './messages.ts';
import { bytesOf } from './raft-log.ts';
import type { RaftSettings } from './settings.ts';

export type ProgressState = 'probe' | 'replicate' | 'snapshot';

export class Progress {
  readonly id: NodeId;
  /** The highest index at which the follower's log is known to match the leader's. */
  match = 0; // Always less than `next`.
  /** The index of the next entry to send to the follower. */
  next: number;
  state: ProgressState = 'probe';
  /**
   * True while a probe is in flight. No append is sent until the follower replies to the probe or to a later heartbeat.
   */
  isWaiting = false;
  /** The time at which the pending snapshot was sent. */
  snapshotSentMs = 0;
  /** The time of the follower's last reply of any kind in this term. */
  heardMs: number;
  /**
   * The time of the follower's last reply that showed that its disk is not holding up any entry. Unlike `heardMs`, it
   * assumes nothing before the first reply, because a new leader must not rely on a voter that may be gone (H14).
   */
  storedMs: number = Number.NEGATIVE_INFINITY;
  /** The highest heartbeat round that the follower has acknowledged. */
  round = 0;
  /** The last heartbeat round sent to the follower. `#roundBeforeProbe` is its value when the last probe was sent. */
  roundSent = 0;
  #roundBeforeProbe = 0;
  #probeEntries = 0;
  /** The highest commit index sent to the follower in an append. */
  commitSent = 0;
  readonly inFlight: InFlight;

  constructor(id: NodeId, next: number, settings: RaftSettings, nowMs: number) {
    this.id = id;
    this.next = next;
    this.heardMs = nowMs;
    this.inFlight = new InFlight(settings.inFlightMessagesMax, settings.inFlightBytesMax);
  }

  /** True if the leader may currently send only heartbeats to this follower. */
  get isPaused(): boolean {
    if (this.state === 'replicate') return this.inFlight.isFull;
    return this.state === 'snapshot' || this.isWaiting;
  }

  sent(entries: readonly Entry[]): void {
    if (this.state === 'probe') {
      this.isWaiting = true;
      this.#roundBeforeProbe = this.roundSent;
      this.#probeEntries = entries.length;
      return;
    }
    const last = entries.at(-1);
    if (last === undefined) return;
    this.next = last.index + 1;
    let bytes = 0;
    for (const entry of entries) bytes += bytesOf(entry);
    this.inFlight.add(last.index, bytes);
  }

  /**
   * Records a heartbeat reply. If an earlier probe has no reply yet, the follower is probably still writing its
   * entries, so the next probe continues after them. If that probe was lost instead, the follower rejects the next one.
   */
  onHeartbeatReply(round: number): void {
    this.round = Math.max(this.round, round);
    if (this.isWaiting && round > this.#roundBeforeProbe) {
      this.isWaiting = false;
      this.next += this.#probeEntries;
    }
    if (this.inFlight.isFull) this.inFlight.freeOldest();
  }

  sentSnapshot(index: number, nowMs: number): void {
    this.#enter('snapshot');
    this.next = index + 1;
    this.snapshotSentMs = nowMs;
  }

  /** Records that the follower has acknowledged all entries up to and including `index`. */
  accepted(index: number, baseIndex: number): void {
    this.match = Math.max(this.match, index);
    this.next = Math.max(this.next, this.match + 1);
    if (this.state === 'replicate') return this.inFlight.freeTo(index);
    // Stay in the snapshot state until the leader's log contains the next entry that the follower needs. It does not
    // matter which snapshot brought the follower that far.
    if (this.state === 'snapshot' && this.match < baseIndex) return;
    this.#enter('replicate');
    this.next = this.match + 1;
  }

  /**
   * Records that the follower rejected the append that follows `index`. `hint` is the last index at which the logs may
   * match.
   * @returns false if the rejection is stale and was ignored.
   */
  rejected(index: number, hint: number): boolean {
    if (index <= this.match || this.state === 'snapshot') return false;
    if (this.state === 'probe' && this.next - 1 !== index) return false;
    this.probeFrom(Math.min(index, hint + 1));
    return true;
  }

  /** Discards what the follower has acknowledged and probes its log again, starting at the leader's last entry. */
  reset(lastIndex: number): void {
    this.match = 0;
    this.probeFrom(lastIndex + 1);
  }

  /** Switches to the probe state, which searches backwards from `next` for the index at which the logs match. */
  probeFrom(next: number): void {
    this.#enter('probe');
    this.next = Math.max(next, this.match + 1);
  }

  #enter(state: ProgressState): void {
    this.state = state;
    this.isWaiting = false;
    this.inFlight.clear();
  }
}

interface Sent {
  readonly lastIndex: number;
  readonly bytes: number;
}

/**
 * Flow control for Raft replication. Tracks the append messages that the leader has sent to one follower and that are
 * not acknowledged yet, and limits their number and total size. A message larger than the byte limit can still be sent.
 */
export class InFlight {
  readonly #sent: FixedQueue<Sent>;
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(messagesMax: number, bytesMax: number) {
    this.#sent = new FixedQueue(messagesMax);
    this.#bytesMax = bytesMax;
  }

  get count(): number {
    return this.#sent.size;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get isFull(): boolean {
    return this.#sent.size >= this.#sent.capacity || this.#bytes >= this.#bytesMax;
  }

  add(lastIndex: number, bytes: number): void {
    assert(this.#sent.push({ lastIndex, bytes }), 'too many append messages in flight');
    this.#bytes += bytes;
  }

  /** Releases the in-flight messages whose entries the follower has acknowledged, up to and including `index`. */
  freeTo(index: number): void {
    for (let oldest = this.#sent.peek(); oldest !== null && oldest.lastIndex <= index; oldest = this.#sent.peek()) {
      this.#drop();
    }
  }

  /** Treats the oldest in-flight message as lost, so that lost replies cannot block replication forever. */
  freeOldest(): void {
    if (this.#sent.size > 0) this.#drop();
  }

  clear(): void {
    this.#sent.clear();
    this.#bytes = 0;
  }

  #drop(): void {
    this.#bytes -= this.#sent.shift()?.bytes ?? 0;
  }
}
