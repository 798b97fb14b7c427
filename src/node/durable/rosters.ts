/**
 * Maintains the roster in a node's local store: the list of members that hold the cluster's data. A cluster that later
 * adopts the store uses it to determine which members' files it needs (S29).
 */
import type { ReportedRoster } from '../../cluster/adoption.ts';
import type { ClusterMap, NodeId } from '../../cluster/cluster-map.ts';
import { dataMembers } from '../../cluster/electorate.ts';
import { isAdopting } from '../../cluster/map-store.ts';
import { hasData } from '../../cluster/standby.ts';
import type { LocalStore, Roster } from '../../durable/store-port.ts';
import { haveSameOrigin, RECOVERY_SEPARATOR, recoveriesOf } from '../../protocol/cluster-id.ts';

export class Rosters {
  readonly #store: LocalStore;
  #stored: readonly Roster[] = [];
  /** The cluster map against which the stored rosters were last found to be up to date. */
  #checked: ClusterMap | null = null;

  constructor(store: LocalStore) {
    this.#store = store;
  }

  /**
   * Loads the rosters from the local store.
   * @throws StoreError if the store cannot be read.
   */
  async read(): Promise<void> {
    this.#stored = await this.#store.readRosters();
    this.#checked = null;
  }

  /** Returns the member lists that previous clusters left in this node's store, for the commander. */
  reports({ settings }: ClusterMap): ReportedRoster[] {
    return this.#ofOtherClusters(settings.clusterId).map(({ cluster, ...roster }) => ({
      ...roster,
      origin: cluster.split(RECOVERY_SEPARATOR)[0] as string,
      recoveries: recoveriesOf(cluster),
    }));
  }

  #ofOtherClusters(clusterId: string): Roster[] {
    return this.#stored.filter(({ cluster }) => !haveSameOrigin(cluster, clusterId));
  }

  /** Returns the job that updates the stored rosters, or null if they are current. */
  updateJob(clusterMap: ClusterMap, node: NodeId): (() => Promise<void>) | null {
    const { settings, store, version: mapVersion } = clusterMap;
    if (clusterMap === this.#checked) return null;
    const members = dataMembers(clusterMap)
      .filter((member) => hasData(clusterMap, member))
      .map(({ id, address }) => ({ id, address }));
    const previous = store?.partitions.some(isAdopting) ? this.#ofOtherClusters(settings.clusterId) : [];
    const own = this.#stored.find(({ cluster }) => cluster === settings.clusterId);
    const isCurrent = own?.node === node && JSON.stringify(own.members) === JSON.stringify(members);
    if (isCurrent && this.#stored.length === previous.length + 1) {
      this.#checked = clusterMap;
      return null;
    }
    const rosters = [...previous, { cluster: settings.clusterId, mapVersion, node, members }];
    return async () => {
      await this.#store.writeRosters(rosters);
      this.#stored = rosters;
    };
  }
}
