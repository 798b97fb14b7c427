/**
 * Adds a durable store to a simulation run: the cluster settings, the store checks, and a simulated operator who
 * accepts data loss caused by injected faults.
 */

import { compareRevisions } from '../../../src/base/revision.ts';
import { type ClusterMap, NO_MEMBER } from '../../../src/cluster/cluster-map.ts';
import { lossPolicyOf } from '../../../src/cluster/electorate.ts';
import { hasDurableDefaults, wasStored } from '../../../src/cluster/map-store.ts';
import type { ClusterSettings } from '../../../src/testing/cluster/swarm.ts';
import { newestMapOf } from '../../../src/testing/observers/newest-state.ts';
import type { StoreOptions } from '../../../src/testing/store/machine-store.ts';
import { RunPart } from '../scenario/run-part.ts';
import { commanderOf } from '../scenario/wholeness.ts';
import type { Workload } from '../scenario/workload.ts';
import { CopyWatch } from './copy-watch.ts';
import { LoadWatch } from './load-watch.ts';
import { StopWatch } from './stop-watch.ts';

const POLL_MS = 3000;
/**
 * The time allowed for all changes to reach the durable store. It covers the retry backoff after a failure, the delay
 * with which backup replicas write to the store, and the wait for the next check of the store's contents.
 */
const STORED_MS = 30_000;
/**
 * The durable store counts as caught up when each change reaches it within `CAUGHT_UP_LAG_MS`. After the faults, it has
 * `CATCH_UP_MS` to reach that state.
 */
const CAUGHT_UP_LAG_MS = 3000;
const CATCH_UP_MS = 45_000;
/**
 * Matches the errors that a node may log while the durable store is unavailable. The next pattern, `DAMAGE_ERRORS`,
 * matches those that it may log only if a fault has damaged a store.
 */
const OUTAGE_ERRORS =
  /^(store fails|store refuses a row|stopped before everything was stored|partitions are not loaded|store is not in use|rescue file cannot be read)/;
const DAMAGE_ERRORS = /^(copy is damaged|copy has gone back|store was restored|store is damaged)/;

/**
 * Adapts the cluster settings for a run with a durable store. A partition that loses all replicas is reloaded from
 * the store instead of restarting empty.
 */
export function withStore(chosen: ClusterSettings, store: StoreOptions, mergesBySize = false): ClusterSettings {
  const { clusterMap } = chosen;
  return {
    ...chosen,
    store,
    clusterMap: {
      ...clusterMap,
      own: { ...clusterMap.own, onLoss: null, ...(mergesBySize && { storeMergeMs: 'size' }) },
    },
  };
}

export class StoreRun extends RunPart {
  readonly copies: CopyWatch;
  readonly stops: StopWatch;
  readonly #loads: LoadWatch;

  constructor(load: Workload) {
    super(load);
    this.#loads = new LoadWatch(load, (partition) => load.forget(partition));
    this.copies = new CopyWatch(load, this.#loads);
    this.stops = new StopWatch(load, this.#loads);
    load.recorder.onRevision = (key, revision): void =>
      this.copies.answered(load.names.partitionOf(key), {
        epoch: Number(revision >> 32n),
        operation: Number(BigInt.asUintN(32, revision)),
      });
    this.#poll();
  }

  /** False while a cluster with the default store runs without one, or is still filling it (S40). */
  get protectsKeys(): boolean {
    const clusterMap = newestMapOf(this.cluster);
    if (clusterMap === null || !this.cluster.settings.store?.isDefault) return true;
    const { store, settings } = clusterMap;
    return store === undefined ? settings.isBornDurable === true : !store.isFilling;
  }

  /** Describes a switch to a default that is overdue, or is null. A failed filling needs an operator (S40). */
  get #unfinishedSwitch(): string | null {
    const clusterMap = newestMapOf(this.cluster);
    if (clusterMap === null || !hasDurableDefaults(clusterMap.settings)) return null;
    const reasons = this.cluster.seats.flatMap(({ node }) => node?.dataPlane.durability.selection.pendingDefault ?? []);
    return reasons.some((why) => /has failed|runs without a SQLite store/.test(why)) ? null : (reasons[0] ?? null);
  }

  get #hasStore(): boolean {
    return !this.cluster.settings.store?.isDefault || newestMapOf(this.cluster)?.store !== undefined;
  }

  get #wasHarmed(): boolean {
    return this.cluster.seats.some(({ store }) => store.database.wasHarmed);
  }

  mayLog(error: string): boolean {
    return OUTAGE_ERRORS.test(error) || (this.#wasHarmed && DAMAGE_ERRORS.test(error));
  }

  /**
   * Simulates an operator who confirms that a blocked partition may be loaded despite data loss. The operator does so
   * only after a fault has damaged a store or disk, has interrupted the filling of the stores, or has restored state
   * directories that predate the store. In any
   * other case, a partition that waits for confirmation fails the run.
   */
  #poll(): void {
    const { cluster } = this;
    cluster.world.schedule(null, POLL_MS, () => this.#poll());
    const { node, process } = commanderOf(cluster) ?? {};
    if (!node?.clusterMap || process?.state !== 'running') return;
    const { clusterMap } = node;
    const isLost = clusterMap.partitions.some(({ lost }) => lost !== null);
    if (isLost && clusterMap.store === undefined && !this.protectsKeys && lossPolicyOf(clusterMap) !== 'empty')
      node.propose({ kind: 'settings', min: null, onLoss: 'empty', primaries: null });
    const isDamaged = this.#wasHarmed || cluster.disksReplaced > 0 || clusterMap.store?.isFilling;
    const changes = clusterMap.partitions.flatMap(({ primary, epoch }, partition) =>
      primary === NO_MEMBER &&
      node.dataPlane.durability.loadBlockerOf(partition)?.needsOperator &&
      (isDamaged || this.#predatesStore(clusterMap, partition))
        ? [{ partition, epoch }]
        : [],
    );
    for (const { partition } of changes) this.#loads.lossAccepted(partition);
    this.counters.count('lossesAccepted', changes.length);
    if (changes.length > 0) node.propose({ kind: 'ask-load', changes, acceptsLoss: true });
  }

  /**
   * Returns true if a restored cluster has enabled its shared store again, in a later epoch than that of the partition's
   * copy. The cluster cannot distinguish this copy from an outdated one that an earlier use of the store has left (S16).
   */
  #predatesStore({ store }: ClusterMap, partition: number): boolean {
    const stored = store?.partitions[partition];
    const { mark } = this.cluster.database.copyOf(partition);
    if (this.counters.happened.disksRestored === 0 || stored === undefined || mark === null) return false;
    return !wasStored(stored) && mark.epoch < stored.floor.epoch;
  }

  /** Checks that the store catches up after the faults, while the clients are still writing. */
  async mustCatchUp(): Promise<void> {
    const { world, settings } = this.cluster;
    const untilMs = world.nowMs + CATCH_UP_MS;
    while (world.breach === null && this.#hasStore) {
      const changes = Array.from({ length: settings.partitions }, (_, partition) => this.#loads.lastWrite(partition));
      await world.run(CAUGHT_UP_LAG_MS);
      const behind = changes.findIndex(
        (change, partition) =>
          !this.cluster.seats.some(
            ({ node, store }) =>
              node?.context.primaries[partition] && compareRevisions(store.database.highestOf(partition), change) >= 0,
          ),
      );
      if (behind < 0) return;
      if (world.nowMs > untilMs)
        world.fail(
          'store does not catch up',
          `partition ${behind} still lags ${CATCH_UP_MS} ms after everything healed`,
        );
    }
  }

  /** Describes a node whose status reports a store lag or a store failure; null if there is none. */
  get #reportedLag(): string | null {
    for (const { host, node, store } of this.cluster.seats) {
      const status = store.choice === null ? null : node?.dataPlane.durability.status();
      if (status && (status.lagMs > 0 || status.backupLagMs > 0 || status.failure !== null))
        return `${host} reports ${JSON.stringify(status)}`;
    }
    return null;
  }

  /** Checks, after the last write, that every store has everything and that every node reports a lag of zero. */
  mustStoreEverything(): Promise<void> {
    const problem = (): string | null =>
      this.#unfinishedSwitch ?? (this.#hasStore ? (this.copies.unstored ?? this.#reportedLag) : null);
    return this.runUntil('not stored', STORED_MS, problem, 500);
  }
}
