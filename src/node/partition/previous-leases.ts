/**
 * Tracks the leases that this node granted to previous primaries, which may still be serving reads under them (R12).
 * Before this node serves a partition as the new primary, it waits for those leases to expire, unless the previous
 * primary has released them (R17) or is known to have restarted.
 */
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import type { NodeContext } from '../context.ts';

export class PreviousLeases {
  readonly #context: NodeContext;
  /**
   * For each partition, the monotonic time until which a previous primary may serve reads, and that primary's epoch.
   */
  readonly #untilMs: number[] = [];
  readonly #epochs: number[] = [];
  /** For each partition, the highest epoch whose primary has released its leases. */
  readonly #released: number[] = [];

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /**
   * Records the lease of the previous primary when a partition's entry in the cluster map changes. `old` is the
   * previous entry, or null if it is unknown.
   */
  changed(
    partition: number,
    entry: MapPartition,
    old: MapPartition | null,
    clusterMap: ClusterMap,
    before: ClusterMap | null,
  ): void {
    if (old !== null && old.primary === entry.primary && old.epoch === entry.epoch) return;
    const skipped = old === null || before === null || clusterMap.version !== before.version + 1;
    if (skipped) return this.#wait(partition, this.#context.members.latestGrantMs(), entry.epoch - 1);
    if (old.primary === NO_MEMBER || old.primary === this.#context.members.self) return;
    const member = before.members[old.primary] ?? null;
    const now = clusterMap.members[old.primary] ?? null;
    // The same node id with a new incarnation proves that the previous primary's process has exited.
    const isDead = member !== null && now !== null && member.id === now.id && member.incarnation !== now.incarnation;
    if (!isDead) this.#wait(partition, this.#context.members.grantedUntilMs(old.primary), old.epoch);
  }

  #wait(partition: number, untilMs: number, epoch: number): void {
    if (untilMs <= this.#context.nowMs) return;
    this.#untilMs[partition] = Math.max(this.#untilMs[partition] ?? untilMs, untilMs);
    this.#epochs[partition] = epoch;
  }

  released(partition: number, epoch: number): void {
    this.#released[partition] = Math.max(this.#released[partition] ?? 0, epoch);
  }

  untilMs(partition: number): number {
    const until = this.#untilMs[partition] ?? Number.NEGATIVE_INFINITY;
    return (this.#released[partition] ?? 0) >= (this.#epochs[partition] ?? 0) ? Number.NEGATIVE_INFINITY : until;
  }
}
