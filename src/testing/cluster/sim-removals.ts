/**
 * Members that come and go in a simulated cluster: the operator lets places be given away after a second or two, removes a member now
 * and then, thinks better of it, and starts a node that was removed anew, as another machine would be.
 */
import type { Prng } from '../../base/prng.ts';
import { type ClusterMap, type MapMember, NO_MEMBER } from '../../cluster/cluster-map.ts';
import type { Node } from '../../node/node.ts';
import type { SimCluster } from './sim-cluster.ts';

/** One look in so many removes a member; and of those that are on their way out, one in so many stays. */
const LOOKS_PER_REMOVAL = 15;
const LOOKS_PER_STAY = 10;
/** 0: the usual time, in which hardly anything happens here. */
const REPLACE_AFTER_MS = [0, 1_000, 2_000, 5_000];
/** Looks at which a node has not been a member, before it is started anew. */
const PATIENCE = 3;

export class SimRemovals {
  readonly #cluster: SimCluster;
  readonly #random: Prng;
  readonly #replaceAfterMs: number;
  /** By address: looks at which it was no member. */
  readonly #strangers = new Map<string, number>();

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#random = cluster.world.random('removals');
    this.#replaceAfterMs = REPLACE_AFTER_MS[this.#random.below(REPLACE_AFTER_MS.length)] ?? 0;
  }

  /** `node`: the commander. */
  look(node: Node, clusterMap: ClusterMap): void {
    if (clusterMap.settings.replaceAfterMs !== this.#replaceAfterMs) {
      const replaceAfterMs = this.#replaceAfterMs;
      node.propose({ kind: 'settings', min: null, onLoss: null, primaries: null, replaceAfterMs });
    }
    this.#restartStrangers(clusterMap);
    const members = clusterMap.members.filter((member): member is MapMember => member !== null);
    const leaver = members.find(({ drainTo }) => drainTo !== null);
    if (leaver !== undefined) {
      if (this.#random.below(LOOKS_PER_STAY) === 0) this.#drain(node, leaver, null);
      return;
    }
    if (this.#random.below(LOOKS_PER_REMOVAL) > 0) return;
    const member = members[this.#random.below(members.length)];
    // Fewer than half of those who stay may lose their disks, as of the founders: else only a forced recovery helps.
    const forgetful = members.filter((one) => one !== member && this.#cluster.forgetful.has(one.address)).length;
    const keepsMajority = forgetful === 0 || forgetful * 2 < members.length - 1;
    if (member !== undefined && keepsMajority) this.#drain(node, member, NO_MEMBER);
  }

  #drain(node: Node, { slot, incarnation }: MapMember, to: number | null): void {
    node.propose({ kind: 'drain', slot, incarnation, to });
  }

  #restartStrangers({ members }: ClusterMap): void {
    for (const seat of this.#cluster.seats) {
      const isStranger = seat.incarnation !== null && !members.some((member) => member?.address === seat.address);
      const looks = isStranger ? (this.#strangers.get(seat.address) ?? 0) + 1 : 0;
      this.#strangers.set(seat.address, looks);
      if (looks < PATIENCE) continue;
      this.#strangers.set(seat.address, 0);
      this.#cluster.crashNode(seat, false);
      this.#cluster.startNode(seat);
    }
  }
}
