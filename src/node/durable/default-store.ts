/**
 * Decides whether a node that was started without `--store` may use the SQLite file in its state directory (S39). The
 * default store never replaces a named one, and never fills a disk that the cluster has not needed so far (S40).
 */
import { bytesText } from '../../base/quantities.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { electorateOf, lossPolicyOf } from '../../cluster/electorate.ts';
import { hasDurableDefaults } from '../../cluster/map-store.ts';
import type { NodeContext } from '../context.ts';
import type { OwnStore } from './own-store.ts';
import { STALL_MS } from './settling.ts';

/** A store that merges by size needs up to this many times the size of its keys. */
const DISK_FACTOR = 3;
/** The space for the store's WAL and journal, and for the node's reserve (io/fs/disk-reserve.ts). */
const RESERVE_BYTES: number = 140 * 1024 * 1024;

export const UNFINISHED_UPGRADE =
  'the cluster still uses the protocol version of 0.5.0; upgrade every node, and remove any --hold-version';

/**
 * Returns true if the member in `slot` is to hold the partition, but has yet to get in sync. A member that is set aside
 * only for its distance may never do so, and is not awaited while the partition has a primary.
 */
export function isAwaited({ members }: ClusterMap, entry: MapPartition, slot: number): boolean {
  if (members[slot]?.aside?.reason === 'latency' && entry.primary !== NO_MEMBER) return false;
  return entry.target.includes(slot) && !electorateOf(entry).includes(slot);
}

export class DefaultStore {
  readonly #context: NodeContext;
  readonly #own: OwnStore;
  /** The error that ended the filling of this store. The node does not try again until it restarts. */
  #fillFailure: string | null = null;

  constructor(context: NodeContext, own: OwnStore) {
    this.#context = context;
    this.#own = own;
  }

  /** True if the cluster was bootstrapped with the default store, and this node holds nothing yet. */
  get isClusterNew(): boolean {
    const { clusterMap, replicas } = this.#context;
    return clusterMap?.settings.isBornDurable === true && replicas.every((one) => one?.core.isEmpty !== false);
  }

  /** True if the cluster must stop filling its stores, because this one fails. */
  get hasGivenUp(): boolean {
    return this.#fillFailure !== null;
  }

  tick({ store }: ClusterMap): void {
    const { failure, failingSinceMs } = this.#own.session;
    if (store?.isFilling && this.#context.nowMs - failingSinceMs >= STALL_MS) this.#fillFailure ??= failure;
    if (store !== undefined && !store.isFilling) this.#fillFailure = null;
  }

  /** Returns why this node must neither create nor offer its default store, and what to do. Returns null if it may. */
  obstacle(clusterMap: ClusterMap): string | null {
    const { agreement, ports } = this.#context;
    const { store, settings } = clusterMap;
    if (store?.kind === 'shared')
      return "the cluster uses PostgreSQL, but this node has no --store; restart it with the cluster's --store";
    if (store !== undefined) {
      if (ports.otherStore === undefined || this.#own.session.wasOpened) return null;
      return `this node has no --store, but its state directory was used with ${ports.otherStore}; restart it with that --store or, if the default store holds its current keys, start it once with --store ${this.#own.session.store.name}`;
    }
    if (!hasDurableDefaults(settings)) return UNFINISHED_UPGRADE;
    const { address, own } = this.#context.settings;
    if (own.onLoss === 'empty') return `${address} runs with --on-loss empty; restart it without that option`;
    const other = agreement.memberWithoutSqlite();
    if (other !== null)
      return `${other} runs without a SQLite store; restart it without --store, --data none and --on-loss empty`;
    return this.isClusterNew ? null : this.fillObstacle(clusterMap);
  }

  /** Returns why this node's keys cannot be written to its default store now, or null if they can. */
  fillObstacle(clusterMap: ClusterMap): string | null {
    const { members, ports, replicas, settings } = this.#context;
    const { address } = settings;
    const failure = this.#fillFailure ?? this.#own.session.failure;
    if (failure !== null)
      return `the default store of ${address} has failed (${failure}); free space on its disk or repair it, and restart that node`;
    // The size of the keys is unknown until they have arrived, and a new store would hide the loss of a partition.
    const restartsEmpty = lossPolicyOf(clusterMap) === 'empty';
    const isMissing = clusterMap.partitions.some(
      (entry) => isAwaited(clusterMap, entry, members.self) && !(restartsEmpty && entry.lost !== null),
    );
    if (isMissing) return `${address} is not in sync for all its partitions; wait for that, or restart lost partitions`;
    if (ports.diskFacts === undefined) return null;
    const disk = ports.diskFacts().find(({ use }) => use === 'state');
    const elsewhere = 'or name a file on another disk with --store';
    if (disk === undefined)
      return `the free space in the state directory of ${address} is unknown; name a file with --store`;
    if (disk.isInMemory) return `the state directory of ${address} is on tmpfs; move it to a disk, ${elsewhere}`;
    const neededBytes = replicas.reduce((sum, one) => sum + DISK_FACTOR * (one?.state.keys.bytes ?? 0), RESERVE_BYTES);
    if (disk.freeBytes >= neededBytes) return null;
    return `the state directory of ${address} has ${bytesText(disk.freeBytes)} free, but the store needs ${bytesText(neededBytes)}; enlarge the disk, ${elsewhere}`;
  }
}
