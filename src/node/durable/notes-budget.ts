/**
 * Limits the memory used by a node's change notes, the records of which keys have changed and must still be written to
 * the durable store (S4).
 *
 * Dropping a partition's notes forces a full comparison with the stored rows, during which more notes pile up. Notes
 * that no batch of this node will read are therefore dropped first. The others may exceed the budget while the store
 * makes progress and the node has free memory. If they must be dropped, as few partitions as possible lose them.
 */
import type { NodeMemory } from '../node-memory.ts';

const BUDGET_SHARE = 1 / 32;
/**
 * The memory budget for change notes on a node without `--max-memory`. The next constant is the hard limit on such a
 * node.
 */
const BUDGET_BYTES_UNLIMITED: number = 256 * 1024 * 1024;
const LIMIT_BYTES_UNLIMITED: number = 4 * BUDGET_BYTES_UNLIMITED;

export interface NotedPartition {
  readonly notes: { readonly notedBytes: number; readonly lastChange: number };
  /** The log position up to which the running comparison needs no notes, or null if none is running. */
  readonly comparingAt: number | null;
  /**
   * Drops the records of the keys that changed up to `position`. Storing those changes then requires a full comparison.
   */
  dropNotes(position: number): void;
}

/** The part of `CopyWriter` that `trimNotes` uses to decide which change notes are still needed. */
export interface NotesReader<P> {
  /** False while the store is failing and no batch is in flight. */
  readonly isProgressing: boolean;
  isWriterOf(partition: P): boolean;
  needsComparison(partition: P): boolean;
  /** Returns true if the partition's last batch ran out of memory even though it contained no other partition. */
  isOversized(partition: P): boolean;
}

/**
 * Returns the number of bytes that a node may always use to track changed keys. `memoryBytesMax` is 0 if the node has
 * no memory limit.
 */
export function notesBudgetBytes(memoryBytesMax: number): number {
  return memoryBytesMax * BUDGET_SHARE || BUDGET_BYTES_UNLIMITED;
}

export function notedBytesOf(partitions: readonly NotedPartition[]): number {
  return partitions.reduce((sum, { notes }) => sum + notes.notedBytes, 0);
}

/**
 * Drops change notes (records of changed keys), least useful first, if they exceed their memory budget. `writer` is
 * null if this node does not write to the cluster's store.
 */
export function trimNotes<P extends NotedPartition>(
  partitions: readonly P[],
  writer: NotesReader<P> | null,
  memory: Pick<NodeMemory, 'hasMemory'>,
  memoryBytesMax: number,
): void {
  const budget = notesBudgetBytes(memoryBytesMax);
  let bytes = notedBytesOf(partitions);
  if (bytes <= budget) return;
  const drop = (partition: P, position: number = partition.notes.lastChange): void => {
    bytes -= partition.notes.notedBytes;
    partition.dropNotes(position);
    bytes += partition.notes.notedBytes;
  };
  const largestFirst = partitions.toSorted((one, other) => other.notes.notedBytes - one.notes.notedBytes);
  const written = largestFirst.filter((partition) => writer?.isWriterOf(partition));

  // A full comparison stores every change made before it starts, so the notes of those changes are not needed.
  for (const partition of written)
    if (writer?.needsComparison(partition)) drop(partition, partition.comparingAt ?? partition.notes.lastChange);
  // The notes of partitions that this node does not write only serve to avoid a full comparison after a failover.
  for (const partition of largestFirst) if (bytes > budget && !writer?.isWriterOf(partition)) drop(partition);

  // Require headroom, because the note buffers grow by doubling and must not take the memory that client writes need.
  const hasMemory = memoryBytesMax === 0 ? bytes <= LIMIT_BYTES_UNLIMITED : memory.hasMemory(bytes + budget);
  if (writer?.isProgressing && hasMemory) return;
  for (const partition of written) if (bytes > budget && partition.comparingAt === null) drop(partition);
  // This aborts a running comparison, whose next attempt must be able to finish.
  for (const partition of written) if (bytes > budget && !writer?.isOversized(partition)) drop(partition);
}
