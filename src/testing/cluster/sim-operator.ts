/**
 * The operator of a careful cluster, in which partitions whose every copy is gone wait for somebody: looks from time to time,
 * and after a while lets them begin anew, as `keyval cluster settings on-loss=empty` does; then nothing may again. And it
 * changes its mind about `min` and about who should be primary, whatever fails meanwhile.
 */

import type { Prng } from '../../base/prng.ts';
import { HEALING_VERSION } from '../../base/versions.ts';
import type { ClusterMap, PrimaryChoice } from '../../cluster/cluster-map.ts';
import { lossPolicyOf } from '../../cluster/electorate.ts';
import type { Node } from '../../node/node.ts';
import type { SimCluster } from './sim-cluster.ts';
import { SimRemovals } from './sim-removals.ts';

const LOOKS_EVERY_MS = 1000;
/** Looks at which something is still lost, before it acts. */
const PATIENCE = 3;
/** One look in so many ends in another `min`. */
const LOOKS_PER_MIN = 5;
/** Half of the time it leaves them as they are. */
const PRIMARY_CHOICES: readonly (PrimaryChoice | null)[] = ['together', 'spread', null, null];

export class SimOperator {
  readonly #cluster: SimCluster;
  readonly #random: Prng;
  readonly #removals: SimRemovals;
  #looks = 0;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#random = cluster.world.random('operator');
    this.#removals = new SimRemovals(cluster);
  }

  start(): void {
    this.#cluster.world.schedule(null, LOOKS_EVERY_MS, () => {
      this.#look();
      this.start();
    });
  }

  #look(): void {
    const commander = this.#cluster.seats.find(
      ({ process, node }) => process?.state === 'running' && node?.context.control.isCommander,
    );
    const node = commander?.node ?? null;
    if (node === null || node.clusterMap === null || node.clusterMap.settings.clusterVersion < HEALING_VERSION) return;
    this.#removals.look(node, node.clusterMap);
    const isLost = node.clusterMap.partitions.some(({ lost }) => lost !== null);
    this.#looks = isLost ? this.#looks + 1 : 0;
    if (this.#looks >= PATIENCE) this.#say(node, node.clusterMap, 'empty');
    if (!isLost) this.#say(node, node.clusterMap, 'stop');
    if (this.#random.below(LOOKS_PER_MIN) > 0) return;
    // 0: as the membership has it.
    node.propose({
      kind: 'settings',
      min: this.#random.below(node.clusterMap.settings.replicas + 1),
      replicas: this.#cluster.settings.replicas + this.#random.below(2),
      onLoss: null,
      primaries: PRIMARY_CHOICES[this.#random.below(PRIMARY_CHOICES.length)] ?? null,
    });
  }

  #say(node: Node, clusterMap: ClusterMap, onLoss: 'stop' | 'empty'): void {
    if (this.#cluster.settings.store !== undefined) return; // partitions are loaded
    if (lossPolicyOf(clusterMap) !== onLoss) node.propose({ kind: 'settings', min: null, onLoss, primaries: null });
  }
}
