/**
 * Performs the cluster side of a graceful shutdown (R17). The node announces that it is leaving, hands its partitions
 * to in-sync replicas, transfers Raft leadership, and leaves every in-sync set that is large enough without it. Clients
 * only see redirects. The last in-sync replica of a partition waits for another one to catch up, if one is likely to.
 * Partitions that cannot be handed over are left to normal failure detection.
 */

import { type ClusterMap, type MapPartition, NO_MEMBER, scaledLimit } from '../../cluster/cluster-map.ts';
import { isUpDataMember, minOf, severityOf, successorOf } from '../../cluster/electorate.ts';
import { delay } from '../../waiting.ts';
import type { NodeContext } from '../context.ts';
import type { HandOvers } from '../replication/hand-overs.ts';

/** The interval at which the progress of the shutdown is checked. */
const STEP_MS = 20;
/** The retry interval for the proposal that marks this node as leaving. */
const RETRY_MS = 500;
/** The longest wait for the commander to replace an unresponsive primary. */
const FAILOVER_MS = 2000;
/** A replica or commander that has been silent for this long is not expected back in time for a hand-over. */
const PAUSE_MS_MAX = 3000;
/** The share of the time until the deadline in which replicas may catch up. The rest is for requests in flight. */
const CATCH_UP_SHARE = 0.9;
/** The maximum number of concurrent hand-overs. */
const CONCURRENT_HAND_OVERS = 64;

export class Departure {
  readonly #context: NodeContext;
  readonly #handOvers: HandOvers;
  #askedMs = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext, handOvers: HandOvers) {
    this.#context = context;
    this.#handOvers = handOvers;
  }

  /** Resolves when nothing is left to hand over, or at `deadlineMs` (monotonic). */
  async leave(deadlineMs: number): Promise<void> {
    const { ports } = this.#context;
    const startedMs = ports.clock.monotonicMs();
    const failoverDeadlineMs = Math.min(deadlineMs, startedMs + FAILOVER_MS);
    while (ports.clock.monotonicMs() < failoverDeadlineMs && this.#followsSilentPrimary(startedMs))
      await delay(this.#context.ports.timers, STEP_MS);
    const catchUpDeadlineMs = startedMs + (deadlineMs - startedMs) * CATCH_UP_SHARE;
    while (ports.clock.monotonicMs() < deadlineMs && this.#step(ports.clock.monotonicMs(), catchUpDeadlineMs)) {
      await delay(this.#context.ports.timers, STEP_MS);
    }
    this.#logStranded();
  }

  /** Returns the replicated partitions that this node has in sync, and in which no in-sync replica stays up. */
  #stranded(clusterMap: ClusterMap): MapPartition[] {
    const { self } = this.#context.members;
    const stays = (slot: number): boolean => slot !== self && isUpDataMember(clusterMap, slot);
    return clusterMap.partitions.filter(
      ({ isr, target }) => isr.includes(self) && !isr.some(stays) && target.some((slot) => !isr.includes(slot)),
    );
  }

  /**
   * Returns true if a stranded partition has a replica that may still get in sync, which requires a commander. A member
   * that is marked down but still connected may only be paused, whereas a process that ends closes its connections.
   */
  #expectsSuccessor(clusterMap: ClusterMap, nowMs: number): boolean {
    const { control, members } = this.#context;
    if (nowMs - control.commanderHeardMs >= PAUSE_MS_MAX) return false;
    const mayCatchUp = (slot: number): boolean => {
      if (slot === members.self || clusterMap.members[slot]?.health === 'leaving') return false;
      const peer = members.anyPeerOf(slot);
      return peer !== null && peer.control !== null && nowMs - peer.silentSinceMs < PAUSE_MS_MAX;
    };
    return this.#stranded(clusterMap).some(({ target }) => target.some(mayCatchUp));
  }

  #logStranded(): void {
    const { clusterMap, log } = this.#context;
    if (clusterMap === null) return;
    const stranded = this.#stranded(clusterMap);
    if (stranded.length === 0) return;
    const slots = new Set(stranded.flatMap(({ target, isr }) => target.filter((slot) => !isr.includes(slot))));
    const hasStore = clusterMap.store !== undefined;
    log.write(hasStore ? 'info' : 'warn', 'stopping as the last in-sync replica', {
      partitions: stranded.length,
      outOfSync: [...slots].map((slot) => clusterMap.members[slot]?.address).join(', '),
      effect: hasStore
        ? 'these partitions may be unavailable until they are loaded from the store'
        : 'the keys and locks of these partitions may be lost, because the cluster has no store',
    });
  }

  /**
   * Returns true if the primary of any partition that this node backs up has sent nothing since `sinceMs`. That primary
   * may have crashed, and its successor can commit and store the last writes only if this node is still in the in-sync
   * set (S30).
   */
  #followsSilentPrimary(sinceMs: number): boolean {
    const { clusterMap, members } = this.#context;
    if (clusterMap?.store?.mode !== 'behind' || !this.#hasOthers(clusterMap)) return false;
    return clusterMap.partitions.some(({ isr, primary }) => {
      if (primary === members.self || primary === NO_MEMBER || !isr.includes(members.self)) return false;
      const peer = members.peerOf(primary);
      return peer === null || peer.control === null || peer.heardAtMs <= sinceMs;
    });
  }

  /** Starts the next hand-overs. Returns true while this node still has duties that other members can take over. */
  #step(nowMs: number, catchUpDeadlineMs: number): boolean {
    const { clusterMap, members, control } = this.#context;
    if (clusterMap === null || members.self === NO_MEMBER || !this.#hasOthers(clusterMap)) return false;
    const { self } = members;
    let canTransfer = false;
    for (const [partition, entry] of clusterMap.partitions.entries()) {
      const successor = entry.primary === self ? successorOf(clusterMap, entry) : NO_MEMBER;
      if (successor === NO_MEMBER) continue;
      canTransfer = true;
      if (this.#handOvers.size >= scaledLimit(clusterMap, CONCURRENT_HAND_OVERS)) break;
      this.#handOvers.begin(partition, successor);
    }
    if (nowMs - this.#askedMs > RETRY_MS) this.#proposeLeaving(clusterMap, self, nowMs);
    const leads = control.isCommander && control.status.voters.length > 1;
    if (!canTransfer && leads) control.transferLeadership();
    if (nowMs < catchUpDeadlineMs && this.#expectsSuccessor(clusterMap, nowMs)) return true;
    return canTransfer || leads || this.#canLeaveInSyncSet(clusterMap, self);
  }

  /**
   * Returns true if another member is up and connected. The connection is checked because the cluster map may not show
   * yet that all other members have stopped too.
   */
  #hasOthers(clusterMap: ClusterMap): boolean {
    const { members } = this.#context;
    return clusterMap.members.some(
      (member) => member?.health === 'up' && (members.peerOf(member.slot)?.control ?? null) !== null,
    );
  }

  #proposeLeaving(clusterMap: ClusterMap, slot: number, nowMs: number): void {
    const incarnation = clusterMap.members[slot]?.incarnation;
    if (incarnation === undefined) return;
    this.#askedMs = nowMs;
    const unixMs = Math.floor(this.#context.ports.clock.unixMs());
    this.#context.control.propose({ kind: 'leaving', slot, incarnation, nowMs: unixMs });
  }

  /** Returns true if this node is still in an in-sync set that is large enough without it, or is about to be (H29). */
  #canLeaveInSyncSet(clusterMap: ClusterMap, self: number): boolean {
    const isInReserve = (slot: number): boolean => severityOf(clusterMap, slot) > 0 && isUpDataMember(clusterMap, slot);
    return clusterMap.partitions.some(
      (entry) =>
        entry.isr.includes(self) &&
        new Set([...entry.isr, ...entry.target.filter(isInReserve)]).size > minOf(clusterMap, entry),
    );
  }
}
