/**
 * Leaving in order (R17): the node says that it goes, hands its partitions to members in sync, the lead of Raft to another
 * voter, and is taken out of the in-sync sets where enough remain. Clients see redirects. What cannot be handed over
 * stays: the others notice that it is gone.
 */
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { isUpKeeper, minOf } from '../../cluster/electorate.ts';
import type { NodeContext } from '../context.ts';
import type { HandOvers } from '../replication/hand-overs.ts';

/** So often it is looked at how far it has come. */
const STEP_MS = 20;
/** A proposal without effect is made again. */
const AGAIN_MS = 500;
/** The longest wait for the commander to replace a primary that is silent. */
const FAILOVER_MS = 2000;
/** Hand-overs under way at a time. */
const AT_ONCE = 64;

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
      await this.#context.pause(STEP_MS);
    while (ports.clock.monotonicMs() < deadlineMs && this.#step(ports.clock.monotonicMs())) {
      await this.#context.pause(STEP_MS);
    }
  }

  /**
   * Returns whether a primary of this node's partitions has sent nothing since `sinceMs`. It may have crashed. Its successor can
   * commit and store its last writes only if this node is still in the in-sync set (S30).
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

  /** True while something is left to do that others could take. */
  #step(nowMs: number): boolean {
    const { clusterMap, members, control } = this.#context;
    if (clusterMap === null || members.self === NO_MEMBER || !this.#hasOthers(clusterMap)) return false;
    const { self } = members;
    const own = clusterMap.partitions.flatMap((entry, partition) =>
      entry.primary === self ? [{ entry, partition }] : [],
    );
    const given = own.filter(({ entry }) => heirOf(clusterMap, entry, self) !== NO_MEMBER);
    for (const { entry, partition } of given) {
      if (this.#handOvers.size >= AT_ONCE) break;
      this.#handOvers.begin(partition, heirOf(clusterMap, entry, self));
    }
    if (nowMs - this.#askedMs > AGAIN_MS) this.#sayGoodbye(clusterMap, self, nowMs);
    const leads = control.isCommander && control.status.voters.length > 1;
    if (given.length === 0 && leads) control.transferLeadership();
    return given.length > 0 || leads || this.#isNeeded(clusterMap, self);
  }

  /** Somebody is there to hand over to: the cluster map may not have noticed yet that all others have gone, too. */
  #hasOthers(clusterMap: ClusterMap): boolean {
    const { members } = this.#context;
    return clusterMap.members.some(
      (member) => member?.health === 'up' && (members.peerOf(member.slot)?.control ?? null) !== null,
    );
  }

  #sayGoodbye(clusterMap: ClusterMap, slot: number, nowMs: number): void {
    const incarnation = clusterMap.members[slot]?.incarnation;
    if (incarnation === undefined) return;
    this.#askedMs = nowMs;
    const unixMs = Math.floor(this.#context.ports.clock.unixMs());
    this.#context.control.propose({ kind: 'leaving', slot, incarnation, nowMs: unixMs });
  }

  /** It is still in an in-sync set that could do without it. */
  #isNeeded(clusterMap: ClusterMap, self: number): boolean {
    return clusterMap.partitions.some(
      (entry) => entry.isr.includes(self) && entry.isr.length > minOf(clusterMap, entry),
    );
  }
}

/** Who takes the partition over: the first in sync that stays, placement's choice before others. */
function heirOf(clusterMap: ClusterMap, { isr, target }: MapPartition, self: number): number {
  const heirs = [...target.filter((slot) => isr.includes(slot)), ...isr].filter((slot) => slot !== self);
  return heirs.find((slot) => isUpKeeper(clusterMap, slot)) ?? NO_MEMBER;
}
