/**
 * Tracks the replicas that a node holds only for a while. These are stand-ins (H33), and partitions that arrive before
 * the partitions or the outdated states that they replace have left. Such replicas use the recovery reserve, so that they
 * neither reject a write nor evict a key (H9).
 */
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { isStandIn } from '../../cluster/stand-ins.ts';
import type { NodeContext } from '../context.ts';

type Loading = ReadonlyMap<number, { readonly loader: { readonly bytes: number } }>;

export class TemporaryReplicas {
  readonly #context: NodeContext;
  /** The snapshots that are being received, by partition ID. */
  readonly #loading: Loading;
  /** The partitions of which this node is a stand-in, or was one and has not left yet. */
  readonly #standIns: Set<number> = new Set();
  /** The other partitions that this node holds, but that are no longer assigned to it. */
  readonly #leaving: Set<number> = new Set();
  /** The partitions that this node has become a regular replica of while others were leaving. */
  readonly #arriving: Set<number> = new Set();
  #seen: ClusterMap | null = null;

  constructor(context: NodeContext, loading: Loading) {
    this.#context = context;
    this.#loading = loading;
  }

  /** The memory that the temporary replicas use. */
  get bytes(): number {
    this.#observe();
    let bytes = this.#bytesOf(this.#standIns) + Math.min(this.#bytesOf(this.#leaving), this.#bytesOf(this.#arriving));
    if (this.#loading.size === 0) return bytes;
    for (const [id, { loader }] of this.#loading)
      if (!this.#standIns.has(id)) bytes += Math.min(loader.bytes, this.#context.replicas[id]?.state.bytes ?? 0);
    return bytes;
  }

  /** Returns the memory by which a snapshot of the partition may exceed a threshold that is below the reserve. */
  extraBytesFor(partition: number): number {
    this.#observe();
    const bytes = this.#standIns.has(partition) ? Number.POSITIVE_INFINITY : this.#bytesOf(this.#leaving);
    return Math.min(bytes, this.#context.memory.temporaryBytesMax);
  }

  #observe(): void {
    const { clusterMap, members } = this.#context;
    if (clusterMap === null || clusterMap === this.#seen) return;
    this.#seen = clusterMap;
    const { self } = members;
    for (const [id, partition] of clusterMap.partitions.entries()) {
      const [isAssigned, isInSync] = [partition.target.includes(self), partition.isr.includes(self)];
      const isLeaving = !isAssigned && (isInSync || partition.eligible.includes(self));
      // The removal of a member makes its stand-ins regular replicas, but the pending placement may move them again.
      const remains = isLeaving || (isAssigned && clusterMap.unplacedSince !== 0);
      const isTemporary = isStandIn(clusterMap, partition, self) || (remains && this.#standIns.has(id));
      const isNew = !isInSync || this.#standIns.has(id) || this.#arriving.has(id);
      include(this.#standIns, id, isTemporary);
      include(this.#leaving, id, isLeaving && !isTemporary);
      include(this.#arriving, id, isAssigned && !isTemporary && isNew);
    }
    if (this.#leaving.size === 0) this.#arriving.clear();
  }

  #bytesOf(partitions: ReadonlySet<number>): number {
    if (partitions.size === 0) return 0;
    let bytes = 0;
    for (const id of partitions) {
      const replica = this.#context.replicas[id];
      const logBytes = !replica || replica.log.isInReserve ? 0 : replica.log.bytes;
      bytes += (replica?.state.bytes ?? 0) + logBytes + (this.#loading.get(id)?.loader.bytes ?? 0);
    }
    return bytes;
  }
}

function include(set: Set<number>, item: number, isIncluded: boolean): void {
  if (isIncluded) set.add(item);
  else set.delete(item);
}
