/**
 * Simulates a human operator for a cluster with `on-loss=stop`, where a partition that has lost all replicas stays
 * unavailable until an operator intervenes. The operator polls the cluster. After a delay it lets lost partitions
 * restart empty, like `keyval cluster settings on-loss=empty`, and then restores the setting. It also randomly changes
 * the replica count, the minimum in-sync set size and the placement of primaries, even during faults.
 */

import type { Prng } from '../../base/prng.ts';
import { HEALING_VERSION } from '../../base/versions.ts';
import type { ClusterMap, PrimaryChoice } from '../../cluster/cluster-map.ts';
import { lossPolicyOf } from '../../cluster/electorate.ts';
import type { Node } from '../../node/node.ts';
import type { SimCluster } from './sim-cluster.ts';
import { SimRemovals } from './sim-removals.ts';

const POLL_INTERVAL_MS = 1000;
/** The number of consecutive polls that must find a lost partition before the operator intervenes. */
const POLLS_BEFORE_ACCEPTING_LOSS = 3;
/** The average number of polls between random changes of the replication settings. */
const POLLS_PER_SETTINGS_CHANGE = 5;
/** The policies for placing primaries from which the operator chooses. Null leaves the policy unchanged. */
const PRIMARY_CHOICES: readonly (PrimaryChoice | null)[] = ['together', 'spread', null, null];

export class SimOperator {
  readonly #cluster: SimCluster;
  readonly #random: Prng;
  readonly #removals: SimRemovals;
  #pollsWithLoss = 0;
  #isStopped = false;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#random = cluster.world.random('operator');
    this.#removals = new SimRemovals(cluster);
  }

  start(): void {
    this.#cluster.world.schedule(null, POLL_INTERVAL_MS, () => {
      if (this.#isStopped) return;
      this.#poll();
      this.start();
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
    if (node === null || node.clusterMap === null || node.clusterMap.settings.clusterVersion < HEALING_VERSION) return;
    this.#removals.poll(node, node.clusterMap);
    const isLost = node.clusterMap.partitions.some(({ lost }) => lost !== null);
    this.#pollsWithLoss = isLost ? this.#pollsWithLoss + 1 : 0;
    if (this.#pollsWithLoss >= POLLS_BEFORE_ACCEPTING_LOSS) this.#setLossPolicy(node, node.clusterMap, 'empty');
    if (!isLost) this.#setLossPolicy(node, node.clusterMap, 'stop');
    if (this.#random.below(POLLS_PER_SETTINGS_CHANGE) > 0) return;
    // A `min` of 0 lets the cluster derive the minimum in-sync set size from the number of members.
    node.propose({
      kind: 'settings',
      min: this.#random.below(node.clusterMap.settings.replicas + 1),
      replicas: this.#cluster.settings.replicas + this.#random.below(2),
      onLoss: null,
      primaries: PRIMARY_CHOICES[this.#random.below(PRIMARY_CHOICES.length)] ?? null,
    });
  }

  #setLossPolicy(node: Node, clusterMap: ClusterMap, onLoss: 'stop' | 'empty'): void {
    if (this.#cluster.settings.store !== undefined) return; // Lost partitions are reloaded from the store.
    if (lossPolicyOf(clusterMap) !== onLoss) node.propose({ kind: 'settings', min: null, onLoss, primaries: null });
  }
}
