/**
 * Reads of what a replica holds, be it primary or backup (R13): answered at once from the applied state, without lease or
 * round, and labelled with an upper bound of their age. Only those in sync, or taken out of the in-sync set while commits
 * were frozen (R8), answer: others may hold anything, a part of it or nothing.
 */

import { readU16 } from '../../base/bytes.ts';
import { NO_MEMBER } from '../../cluster/cluster-map.ts';
import * as codec from '../../protocol/client-codec.ts';
import { type Follower, FollowerState } from '../../replication/follower.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { ClosedTimestamp } from '../peers/closed-timestamp.ts';
import type { Peer } from '../peers/peer.ts';
import type { PartitionPrimary } from './partition-primary.ts';
import type { PartitionReplica } from './partition-replica.ts';
import { replyValue } from './value-reply.ts';

/** A key that is due is there until its expiry has committed (R23): it is shown with the least time left. */
const DUE_TTL_MS = 1;

export class StaleReads {
  readonly #context: NodeContext;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Answers the GETK whose body ends with its key; false: the partition is not kept here. */
  get(partition: number, to: ReplyTarget, messageId: number, bytes: Uint8Array, start: number): boolean {
    const kept = this.readable(partition);
    if (kept === null) return false;
    const keyStart = start + codec.READ_KEY;
    const { keys } = kept.state;
    const keyEnd = keyStart + readU16(bytes, start + codec.READ_KEY_LENGTH);
    const found = keys.find(bytes, keyStart, keyEnd);
    const slot = found >= 0 && this.isLoadedAndExpired(kept, found) ? -1 : found;
    const ttlMs = slot < 0 ? 0 : this.#ttlMs(partition, kept, keys.deadlineMs(slot));
    const gate = kept.gate?.isKeyUnsettled(slot, bytes, keyStart, keyEnd) ? kept.gate : null;
    const flags = bytes[start + codec.READ_FLAGS] as number;
    replyValue(to, messageId, flags, keys, slot, ttlMs, gate, this.ageMs(partition));
    return true;
  }

  /** The copy here; null: there is none that may be read. */
  readable(partition: number): PartitionReplica | null {
    const kept = this.#context.replicas[partition] ?? null;
    if (kept === null || !this.#isWhole(partition)) return null;
    if (kept.replica.isEmpty && this.#context.clusterMap?.store !== undefined) return null; // it may be about to be loaded
    return kept;
  }

  #isWhole(partition: number): boolean {
    const { clusterMap, members } = this.#context;
    const { self } = members;
    const entry = clusterMap?.partitions[partition];
    if (entry === undefined || self === NO_MEMBER) return false;
    return entry.isr.includes(self) || entry.eligible.includes(self);
  }

  /**
   * S18: a load brings back the keys that expired during the downtime, and it takes a while to commit their removal. The primary's
   * reads wait for that. Stale reads cannot wait, so they report these keys as absent.
   */
  isLoadedAndExpired({ id, state }: PartitionReplica, slot: number): boolean {
    const deadlineMs = state.keys.deadlineMs(slot);
    if (deadlineMs === 0 || deadlineMs > state.appliedTimeMs) return false;
    return state.keys.epoch(slot) < (this.#context.clusterMap?.partitions[id]?.firstEpoch ?? 0);
  }

  #ttlMs(partition: number, kept: PartitionReplica, deadlineMs: number): number {
    if (deadlineMs === 0) return 0;
    const primary = this.#context.primaries[partition] ?? null;
    const nowMs = primary?.logTimeMs() ?? kept.replica.logTimeAt(this.#context.touch());
    return Math.max(DUE_TTL_MS, Math.floor(deadlineMs - nowMs));
  }

  /** Whole milliseconds, at most: everything committed longer ago is applied here. AGE_UNKNOWN: nobody can tell. */
  ageMs(partition: number): number {
    const untilMs = this.#latestMs(partition);
    if (untilMs === Number.NEGATIVE_INFINITY) return codec.AGE_UNKNOWN;
    return Math.min(codec.AGE_UNKNOWN - 1, Math.ceil(Math.max(0, this.#context.touch() - untilMs)));
  }

  /** Until when what is applied here was the latest, own monotonic milliseconds. */
  #latestMs(partition: number): number {
    const primary = this.#context.primaries[partition] ?? null;
    if (primary === null) return this.#remember(partition);
    // R11: before the barrier is committed, what the predecessor committed may not be applied. R9: a node without a commander
    // knows nothing.
    if (!primary.primary.serving || primary.lacksCommander || primary.ended) return Number.NEGATIVE_INFINITY;
    return primary.lease.untilMs;
  }

  /** What has been vouched for stays true of the state, whomever it follows later. */
  #remember(partition: number): number {
    const kept = this.#context.replicas[partition] ?? null;
    if (kept === null) return Number.NEGATIVE_INFINITY;
    const vouched = this.#vouchedFor(partition);
    if (vouched !== null && vouched.untilMs > kept.latestMs) kept.latestMs = vouched.untilMs;
    return kept.latestMs;
  }

  /** What the primary says of a partition that is followed here in sync; null: nothing. */
  #vouchedFor(partition: number): ClosedTimestamp | null {
    const { clusterMap, members } = this.#context;
    const { self } = members;
    const backup = this.#context.backups[partition] ?? null;
    const entry = clusterMap?.partitions[partition];
    if (backup === null || entry === undefined || !entry.isr.includes(self)) return null;
    const peer = this.#context.members.peerOf(backup.primaryMember);
    // While the cluster map changes, the slot may be another one's already.
    if (peer === null || peer.name !== clusterMap?.members[backup.primaryMember]?.address) return null;
    // Of an entry of the cluster map that it did not know yet the peer has said nothing.
    return peer.closedTimestamp.version >= entry.version ? peer.closedTimestamp : null;
  }

  /** The cluster map is about to change: what was vouched for by the present entries is kept. */
  mapChanging(): void {
    const { backups } = this.#context;
    for (let partition = 0; partition < backups.length; partition += 1)
      if (backups[partition] !== null) this.#remember(partition);
  }

  /** R12: a clock here cannot be trusted: how old anything is, nobody knows. */
  void(): void {
    const nowMs = this.#context.touch();
    for (const peer of this.#context.peers) peer.closedTimestamp.void(nowMs);
    for (const kept of this.#context.replicas) if (kept !== null) kept.latestMs = Number.NEGATIVE_INFINITY;
  }

  /** A heartbeat of a peer: `echo` is what this node said at that time, microseconds; 0: it echoes nothing. */
  beaten(peer: Peer, vouches: boolean, version: number, sent: number, echo: number): void {
    const askedMs = echo === 0 || echo / 1000 > this.#context.nowMs ? Number.NEGATIVE_INFINITY : echo / 1000;
    peer.closedTimestamp.heard(vouches, sent, askedMs, version, this.#context.clusterMap?.version ?? 0);
  }

  /** Decides for whom the next heartbeats vouch; see closed-timestamp.ts. Just before they leave. */
  vouch(): void {
    const { peers, primaries, clusterMap, members } = this.#context;
    for (const peer of peers) peer.vouches = clusterMap !== null && members.self !== NO_MEMBER;
    for (let partition = 0; partition < primaries.length; partition += 1) {
      const primary = primaries[partition] ?? null;
      if (primary !== null) this.#vouchFor(primary);
      else if (this.#context.elected.has(partition)) {
        for (const slot of clusterMap?.partitions[partition]?.isr ?? []) this.#denyTo(slot);
      }
    }
  }

  #vouchFor(primary: PartitionPrimary): void {
    const isOnly = primary.serving && primary.lease.holds;
    const { followers } = primary.primary;
    for (let index = 0; index < followers.length; index += 1) {
      const { inSync, state, member } = followers[index] as Follower;
      if (inSync && !(isOnly && state === FollowerState.following)) this.#denyTo(member);
    }
  }

  #denyTo(slot: number): void {
    const peer = this.#context.members.peerOf(slot);
    if (peer !== null) peer.vouches = false;
  }
}
