/**
 * Watches for epochs that are ahead of this node's wall clock, which can then no longer keep fencing tokens increasing
 * across a restore (L2). It logs that state, and skips epochs if this node's state directory may have been restored.
 */
import { clockProblem, epochAfterRestore, epochForOldCluster } from '../../cluster/clock-epochs.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { lossPolicyOf } from '../../cluster/electorate.ts';
import type { NodeContext } from '../context.ts';

const FOLLOW_INTERVAL_MS = 5000;

export class EpochGuard {
  readonly #context: NodeContext;
  #checkedMap: ClusterMap | null = null;
  #hasWarned = false;
  #followsAtMs = 0;
  #skippedEpoch: number | null = null;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /**
   * Returns the epoch that a partition without a primary must exceed when it restarts, or 0 if no epochs have to be
   * skipped. The first result is retained, so that repeated loads do not push the epochs further ahead.
   */
  skippedEpoch(clusterMap: ClusterMap): number {
    const { control, ports } = this.#context;
    if (!control.mayBeRestored) return 0;
    this.#skippedEpoch ??= epochAfterRestore(clusterMap, ports.clock.unixMs());
    return this.#skippedEpoch;
  }

  /** Must be called before the commander's policy runs, so that Raft orders a skip before any restart of a partition. */
  tick(clusterMap: ClusterMap): void {
    if (clusterMap !== this.#checkedMap) this.#checkClock(clusterMap);
    const { control } = this.#context;
    if (control.isCommander && control.mayBeRestored) this.#skipBeforeEmptyRestart(clusterMap);
    if (control.isCommander && this.#context.nowMs >= this.#followsAtMs) this.#followClock(clusterMap);
  }

  /** Raises the epochs of a cluster that has run for almost ten years. It waits until no partition is lost (L15). */
  #followClock(clusterMap: ClusterMap): void {
    const { control, ports, nowMs } = this.#context;
    this.#followsAtMs = nowMs + FOLLOW_INTERVAL_MS;
    const epoch = epochForOldCluster(clusterMap, ports.clock.unixMs());
    if (epoch === 0) return;
    if (clusterMap.partitions.every(({ lost }) => lost === null)) control.propose({ kind: 'raise-epochs', epoch });
  }

  /** Every node checks, because a commander whose own clock is ahead sees nothing wrong with its epochs. */
  #checkClock(clusterMap: ClusterMap): void {
    const { log, ports } = this.#context;
    const unixMs = Math.floor(ports.clock.unixMs());
    const why = clockProblem(clusterMap, unixMs);
    const advice = 'check the clocks of all nodes; fencing tokens could repeat if the state directories are restored';
    if (why !== null && !this.#hasWarned)
      log.write('warn', 'wall clock does not match the epochs', { why, unixMs, advice });
    this.#hasWarned = why !== null;
    this.#checkedMap = clusterMap;
  }

  /**
   * Raises the epochs before lost partitions restart empty. A load skips them itself, because raising them first would
   * hide that a stored copy is newer than the cluster map (L15).
   */
  #skipBeforeEmptyRestart(clusterMap: ClusterMap): void {
    const { partitions, store } = clusterMap;
    const restartsEmpty = store === undefined || lossPolicyOf(clusterMap) === 'empty';
    if (!restartsEmpty) return;
    if (!partitions.some(({ lost, epoch }) => lost !== null && epoch < this.skippedEpoch(clusterMap))) return;
    this.#context.control.propose({ kind: 'raise-epochs', epoch: this.skippedEpoch(clusterMap) });
  }
}
