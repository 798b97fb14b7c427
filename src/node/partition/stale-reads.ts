/**
 * Serves stale reads from any replica's applied state, without a lease or a confirmation round (R13). Each reply
 * includes an upper bound on its staleness. Only replicas that are in sync, that left the in-sync set while commits
 * were stopped (R8), or that follow while they are set aside (H29) serve such reads. Others may have incomplete data.
 */

import { readU16 } from '../../base/bytes.ts';
import { NO_MEMBER } from '../../cluster/cluster-map.ts';
import * as codec from '../../protocol/client-codec.ts';
import { type Follower, FollowerState } from '../../replication/follower.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { UseTracking } from '../eviction/use-tracking.ts';
import type { ClosedTimestamp } from '../peers/closed-timestamp.ts';
import type { Peer } from '../peers/peer.ts';
import type { PartitionPrimary } from './partition-primary.ts';
import type { PartitionReplica } from './partition-replica.ts';
import { replyValue } from './value-reply.ts';

/** The TTL reported for a key whose TTL has ended but whose expiry has not been committed yet (R23). */
const DUE_TTL_MS = 1;

export class StaleReads {
  readonly #context: NodeContext;
  readonly #uses: Pick<UseTracking, 'onStaleRead'>;

  constructor(context: NodeContext, uses: Pick<UseTracking, 'onStaleRead'>) {
    this.#context = context;
    this.#uses = uses;
  }

  /**
   * Serves the stale read at `bytes[start]`. Returns false, without replying, if this node has no readable replica of
   * the partition.
   */
  get(partition: number, to: ReplyTarget, messageId: number, bytes: Uint8Array, start: number): boolean {
    const replica = this.readable(partition);
    if (replica === null) return false;
    const keyStart = start + codec.READ_KEY;
    const { keys } = replica.state;
    const keyEnd = keyStart + readU16(bytes, start + codec.READ_KEY_LENGTH);
    const found = keys.find(bytes, keyStart, keyEnd);
    const slot = found >= 0 && this.isLoadedAndExpired(replica, found) ? -1 : found;
    const ttlMs = slot < 0 ? 0 : this.#ttlMs(partition, replica, keys.deadlineMs(slot));
    const gate = replica.gate?.isKeyUnsettled(slot, bytes, keyStart, keyEnd) ? replica.gate : null;
    const flags = bytes[start + codec.READ_FLAGS] as number;
    replyValue(to, messageId, flags, keys, slot, ttlMs, gate, this.ageMs(partition));
    if (slot >= 0 && (flags & codec.LISTING_FLAG) === 0) this.#uses.onStaleRead(partition, keys, slot);
    return true;
  }

  /** Returns this node's replica of a partition, or null if it has none that may serve stale reads. */
  readable(partition: number): PartitionReplica | null {
    const replica = this.#context.replicas[partition] ?? null;
    if (replica === null || !this.#isComplete(partition)) return null;
    // The data may not have been loaded yet.
    if (replica.core.isEmpty && this.#context.clusterMap?.store !== undefined) return null;
    return replica;
  }

  #isComplete(partition: number): boolean {
    const { clusterMap, members, backups } = this.#context;
    const { self } = members;
    const entry = clusterMap?.partitions[partition];
    if (entry === undefined || self === NO_MEMBER) return false;
    if (entry.isr.includes(self) || entry.eligible.includes(self)) return true;
    // A member that is set aside reports itself as ready while it follows, so it still receives requests (H29).
    return clusterMap?.members[self]?.aside !== undefined && backups[partition]?.isFollowing === true;
  }

  /**
   * Returns whether a key was loaded from the durable store after its TTL had ended (S18). Committing the removal of
   * such keys takes a while. Reads on the primary wait for that, but stale reads cannot wait, so they report these keys
   * as absent.
   */
  isLoadedAndExpired({ id, state }: PartitionReplica, slot: number): boolean {
    const deadlineMs = state.keys.deadlineMs(slot);
    if (deadlineMs === 0 || deadlineMs > state.appliedTimeMs) return false;
    return state.keys.epoch(slot) < (this.#context.clusterMap?.partitions[id]?.firstEpoch ?? 0);
  }

  #ttlMs(partition: number, replica: PartitionReplica, deadlineMs: number): number {
    if (deadlineMs === 0) return 0;
    const primary = this.#context.primaries[partition] ?? null;
    const nowMs = primary?.logTimeMs() ?? replica.core.logTimeAt(this.#context.touch());
    return Math.max(DUE_TTL_MS, Math.floor(deadlineMs - nowMs));
  }

  /**
   * Returns an upper bound on the local replica's staleness in whole milliseconds, or AGE_UNKNOWN if there is no bound.
   * Every write that was committed longer ago has been applied here.
   */
  ageMs(partition: number): number {
    const untilMs = this.#latestMs(partition);
    if (untilMs === Number.NEGATIVE_INFINITY) return codec.AGE_UNKNOWN;
    return Math.min(codec.AGE_UNKNOWN - 1, Math.ceil(Math.max(0, this.#context.touch() - untilMs)));
  }

  /**
   * Returns the latest monotonic time at which the local replica is known to have been current, or −Infinity if there
   * is none.
   */
  #latestMs(partition: number): number {
    const primary = this.#context.primaries[partition] ?? null;
    if (primary === null) return this.#saveFreshness(partition);
    // A new primary may not have applied its predecessor's commits until its own first entry is committed (R11). A node
    // without a commander may have been replaced (R9).
    if (!primary.primary.serving || primary.lacksCommander || primary.ended) return Number.NEGATIVE_INFINITY;
    return primary.lease.untilMs;
  }

  /**
   * Saves and returns the latest time at which the primary guaranteed that this backup was current. The guarantee
   * remains valid after the primary changes.
   */
  #saveFreshness(partition: number): number {
    const replica = this.#context.replicas[partition] ?? null;
    if (replica === null) return Number.NEGATIVE_INFINITY;
    const vouched = this.#vouchedFor(partition);
    if (vouched !== null && vouched.untilMs > replica.latestMs) replica.latestMs = vouched.untilMs;
    return replica.latestMs;
  }

  /**
   * Returns the primary's guarantee of how current this backup is, or null if the backup is not in sync or no guarantee
   * applies.
   */
  #vouchedFor(partition: number): ClosedTimestamp | null {
    const { clusterMap, members } = this.#context;
    const { self } = members;
    const backup = this.#context.backups[partition] ?? null;
    const entry = clusterMap?.partitions[partition];
    if (backup === null || entry === undefined || !entry.isr.includes(self)) return null;
    const peer = this.#context.members.peerOf(backup.primaryMember);
    // While the cluster map is changing, the slot may already belong to another member.
    if (peer === null || peer.name !== clusterMap?.members[backup.primaryMember]?.address) return null;
    // The primary's guarantee does not cover partition changes that it had not yet seen in the cluster map.
    return peer.closedTimestamp.version >= entry.version ? peer.closedTimestamp : null;
  }

  /**
   * Saves each backup's staleness bound. Call it before the cluster map changes, which may invalidate the bound's
   * source.
   */
  mapChanging(): void {
    const { backups } = this.#context;
    for (let partition = 0; partition < backups.length; partition += 1)
      if (backups[partition] !== null) this.#saveFreshness(partition);
  }

  /** Discards all staleness bounds because a local clock has proved unreliable (R12). */
  void(): void {
    const nowMs = this.#context.touch();
    for (const peer of this.#context.peers) peer.closedTimestamp.void(nowMs);
    for (const replica of this.#context.replicas) if (replica !== null) replica.latestMs = Number.NEGATIVE_INFINITY;
  }

  /**
   * Updates the staleness bound from a peer's heartbeat. `echo` is the timestamp, in microseconds, of the last
   * heartbeat that the peer received from this node, or 0 if there is none.
   */
  onHeartbeat(peer: Peer, vouches: boolean, version: number, sent: number, echo: number): void {
    const askedMs = echo === 0 || echo / 1000 > this.#context.nowMs ? Number.NEGATIVE_INFINITY : echo / 1000;
    peer.closedTimestamp.onHeartbeat(vouches, sent, askedMs, version, this.#context.clusterMap?.version ?? 0);
  }

  /**
   * Decides for each peer whether the next heartbeat can guarantee that this node is the only primary of the partitions
   * that it replicates to that peer (see closed-timestamp.ts). Call it just before heartbeats are sent.
   */
  vouch(): void {
    const { peers, primaries, clusterMap, members } = this.#context;
    for (const peer of peers) peer.vouches = clusterMap !== null && members.self !== NO_MEMBER;
    for (let partition = 0; partition < primaries.length; partition += 1) {
      const primary = primaries[partition] ?? null;
      if (primary !== null) this.#vouchFor(primary);
      else if (this.#context.elected.has(partition)) {
        for (const slot of clusterMap?.partitions[partition]?.isr ?? []) this.#withholdGuarantee(slot);
      }
    }
  }

  #vouchFor(primary: PartitionPrimary): void {
    const isOnly = primary.serving && primary.lease.holds;
    const { followers } = primary.primary;
    for (let index = 0; index < followers.length; index += 1) {
      const { inSync, state, member } = followers[index] as Follower;
      if (inSync && !(isOnly && state === FollowerState.following)) this.#withholdGuarantee(member);
    }
  }

  #withholdGuarantee(slot: number): void {
    const peer = this.#context.members.peerOf(slot);
    if (peer !== null) peer.vouches = false;
  }
}
