/**
 * Bounds the memory of a node's change notes without undoing the progress of the store (S4).
 *
 * Dropping the notes of a copy that is up to date costs a comparison, and more notes pile up during that comparison. So the notes
 * that no batch of this node will read are dropped first. The others may exceed the budget while the store makes progress and the
 * node has memory to spare. If they must go, as few partitions as possible lose them.
 */
import type { NodeMemory } from '../node-memory.ts';

const BUDGET_SHARE = 1 / 32;
/** The budget and the hard limit of a node without `--max-memory`. */
const BUDGET_BYTES_UNLIMITED: number = 256 * 1024 * 1024;
const LIMIT_BYTES_UNLIMITED: number = 4 * BUDGET_BYTES_UNLIMITED;

export interface NotedPartition {
  readonly notes: { readonly notedBytes: number; readonly lastChange: number };
  /** The position of the state that a running comparison writes; null if none is running. */
  readonly comparingAt: number | null;
  /** Drops what a difference would need to write the changes up to `position`. */
  dropNotes(position: number): void;
}

/** What the budget needs to know about the node's writer. */
export interface NotesReader<P> {
  /** False while the store is failing and no batch is in flight. */
  readonly isProgressing: boolean;
  isWriterOf(partition: P): boolean;
  needsComparison(partition: P): boolean;
}

/** Returns the memory that the notes of a node may always use. `memoryBytesMax` is 0 if the node has no limit. */
export function notesBudgetBytes(memoryBytesMax: number): number {
  return memoryBytesMax * BUDGET_SHARE || BUDGET_BYTES_UNLIMITED;
}

export function notedBytesOf(partitions: readonly NotedPartition[]): number {
  return partitions.reduce((sum, { notes }) => sum + notes.notedBytes, 0);
}

/** Drops notes until they fit. `writer` is null if the node does not write to the cluster's store. */
export function trimNotes<P extends NotedPartition>(
  partitions: readonly P[],
  writer: NotesReader<P> | null,
  memory: Pick<NodeMemory, 'hasRoom'>,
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

  // A comparison covers every change before its start.
  for (const partition of written)
    if (writer?.needsComparison(partition)) drop(partition, partition.comparingAt ?? partition.notes.lastChange);
  // These notes only spare a comparison after a failover.
  for (const partition of largestFirst) if (bytes > budget && !writer?.isWriterOf(partition)) drop(partition);

  // The buffers grow by doubling, and that must not take the memory that writes need.
  const hasRoom = memoryBytesMax === 0 ? bytes <= LIMIT_BYTES_UNLIMITED : memory.hasRoom(bytes + budget);
  if (writer?.isProgressing && hasRoom) return;
  for (const partition of written) if (bytes > budget && partition.comparingAt === null) drop(partition);
  for (const partition of written) if (bytes > budget) drop(partition);
}
