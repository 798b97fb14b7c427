/**
 * Simulates a human operator for a cluster with `on-loss=stop`, where a partition that has lost all replicas stays
 * unavailable until an operator intervenes. The operator polls the cluster. After a delay it lets lost partitions
 * restart empty, like `keyval cluster settings on-loss=empty`, and then restores the setting. It also randomly changes
 * the replica count, the minimum in-sync set size and the placement of primaries, even during faults.
 */
import type { Prng } from '../../base/prng.ts';
import { REPLICAS_MAX } from '../../base/replicas.ts';
import { type ClusterMap, type MapMember, NO_MEMBER, type PrimaryChoice } from '../../cluster/cluster-map.ts';
import { lossPolicyOf } from '../../cluster/electorate.ts';
import type { Node } from '../../node/node.ts';
import type { SimCluster } from './sim-cluster.ts';

const POLL_INTERVAL_MS = 1000;
/** The number of consecutive polls that must find a lost partition before the operator intervenes. */
const POLLS_BEFORE_ACCEPTING_LOSS = 3;
/** The average number of polls between random changes of the replication settings. */
const POLLS_PER_SETTINGS_CHANGE = 5;
/** The policies for placing primaries from which the operator chooses. Null leaves the policy unchanged. */
const PRIMARY_CHOICES: readonly (PrimaryChoice | null)[] = ['together', 'spread', null, null];

export class SimOperator {
  /** If true, the operator starts no further removal and leaves the replication settings as they are. */
  isCalm = false;
  readonly #cluster: SimCluster;
  readonly #random: Prng;
  readonly #removals: SimRemovals;
  #pollsWithLoss = 0;
  #isStopped = false;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#random = cluster.world.random('operator');
    this.#removals = new SimRemovals(cluster);
    this.#schedulePoll();
  }

  #schedulePoll(): void {
    this.#cluster.world.schedule(null, POLL_INTERVAL_MS, () => {
      if (this.#isStopped) return;
      this.#poll();
      this.#schedulePoll();
    });
  }

  stop(): void {
    this.#isStopped = true;
  }

  #poll(): void {
    const commander = this.#cluster.seats.find(
      ({ process, node }) => process?.state === 'running' && node?.context.control.isCommander,
    );
    const node = commander?.node ?? null;
    if (node === null || node.clusterMap === null) return;
    this.#removals.poll(node, node.clusterMap, this.isCalm);
    const isLost = node.clusterMap.partitions.some(({ lost }) => lost !== null);
    this.#pollsWithLoss = isLost ? this.#pollsWithLoss + 1 : 0;
    if (this.#pollsWithLoss >= POLLS_BEFORE_ACCEPTING_LOSS) this.#setLossPolicy(node, node.clusterMap, 'empty');
    if (!isLost) this.#setLossPolicy(node, node.clusterMap, 'stop');
    if (this.isCalm || this.#random.below(POLLS_PER_SETTINGS_CHANGE) > 0) return;
    // A `min` of 0 lets the cluster derive the minimum in-sync set size from the number of members.
    node.propose({
      kind: 'settings',
      min: this.#random.below(node.clusterMap.settings.replicas + 1),
      replicas: Math.min(REPLICAS_MAX, this.#cluster.settings.replicas + this.#random.below(2)),
      onLoss: null,
      primaries: PRIMARY_CHOICES[this.#random.below(PRIMARY_CHOICES.length)] ?? null,
    });
  }

  #setLossPolicy(node: Node, clusterMap: ClusterMap, onLoss: 'stop' | 'empty'): void {
    if (this.#cluster.settings.store !== undefined) return; // Lost partitions are reloaded from the store.
    if (lossPolicyOf(clusterMap) !== onLoss) node.propose({ kind: 'settings', min: null, onLoss, primaries: null });
  }
}

/**
 * The average number of polls until a member is removed. `POLLS_PER_CANCELLATION` is the average number of polls until
 * a pending removal is cancelled.
 */
const POLLS_PER_REMOVAL = 15;
const POLLS_PER_CANCELLATION = 10;
/**
 * The possible delays before an absent member's replicas are reassigned. 0 selects the default, which is too long to
 * elapse in most runs.
 */
const REPLACE_AFTER_MS = [0, 1_000, 2_000, 5_000];
/**
 * The number of consecutive polls at which a running node must be missing from the cluster map before it is restarted.
 */
const POLLS_BEFORE_RESTART = 3;

/**
 * Simulates an operator's membership changes. It shortens the delay after which an absent member's replicas are
 * reassigned, occasionally removes a member, sometimes cancels a removal, and restarts removed nodes so that they join
 * again.
 */
class SimRemovals {
  readonly #cluster: SimCluster;
  readonly #random: Prng;
  readonly #replaceAfterMs: number;
  /** For each node address, the number of consecutive polls at which the node was running but was not a member. */
  readonly #pollsAsNonMember = new Map<string, number>();

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#random = cluster.world.random('removals');
    this.#replaceAfterMs = REPLACE_AFTER_MS[this.#random.below(REPLACE_AFTER_MS.length)] ?? 0;
  }

  /**
   * Runs one polling step, which may start or cancel the removal of a member.
   * @param node The commander (the Raft leader), through which changes are proposed.
   */
  poll(node: Node, clusterMap: ClusterMap, isCalm: boolean): void {
    if (clusterMap.settings.replaceAfterMs !== this.#replaceAfterMs) {
      const replaceAfterMs = this.#replaceAfterMs;
      node.propose({ kind: 'settings', min: null, onLoss: null, primaries: null, replaceAfterMs });
    }
    this.#restartNonMembers(clusterMap);
    const members = clusterMap.members.filter((member): member is MapMember => member !== null);
    const leaver = members.find(({ drainTo }) => drainTo !== null);
    if (leaver !== undefined) {
      if (this.#random.below(POLLS_PER_CANCELLATION) === 0) this.#drain(node, leaver, null);
      return;
    }
    if (isCalm || this.#random.below(POLLS_PER_REMOVAL) > 0) return;
    const member = members[this.#random.below(members.length)];
    // The nodes that may lose their disks must remain a minority after the removal. Otherwise the cluster could lose
    // its Raft quorum and need a forced recovery.
    const forgetful = members.filter((one) => one !== member && this.#cluster.forgetful.has(one.address)).length;
    const keepsMajority = forgetful === 0 || forgetful * 2 < members.length - 1;
    if (member !== undefined && keepsMajority) this.#drain(node, member, NO_MEMBER);
  }

  #drain(node: Node, { slot, incarnation }: MapMember, to: number | null): void {
    node.propose({ kind: 'drain', slot, incarnation, to });
  }

  #restartNonMembers({ members }: ClusterMap): void {
    for (const seat of this.#cluster.seats) {
      const isNonMember = seat.incarnation !== null && !members.some((member) => member?.address === seat.address);
      const polls = isNonMember ? (this.#pollsAsNonMember.get(seat.address) ?? 0) + 1 : 0;
      this.#pollsAsNonMember.set(seat.address, polls);
      if (polls < POLLS_BEFORE_RESTART) continue;
      this.#pollsAsNonMember.set(seat.address, 0);
      this.#cluster.crashNode(seat, false);
      this.#cluster.startNode(seat);
    }
  }
}
