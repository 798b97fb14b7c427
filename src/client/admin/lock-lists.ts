/**
 * Merges the lock listings of all nodes. Each node lists the partitions of which it is the primary. A partition that
 * changed its primary during the listing may be reported twice, in which case it counts once, or not at all.
 */
import type { LockFacts, LocksAnswer } from '../../protocol/lock-facts.ts';

export interface MergedLocks {
  readonly locks: readonly LockFacts[];
  readonly matching: number;
  /** The number of partitions that the merged listing covers. */
  readonly partitions: number;
}

/** Merges the lock listings of all nodes. `answers` holds, for each node, all pages of its listing. */
export function mergeListings(answers: readonly (readonly LocksAnswer[])[]): MergedLocks {
  const locks: LockFacts[] = [];
  const counted = new Set<number>();
  let matching = 0;
  let partitions = 0;
  for (const pages of answers) {
    const own = new Set<number>();
    for (const { locks: listed, walked, ...piece } of pages) {
      const shown = listed.filter(({ partition }) => !counted.has(partition));
      for (const lock of shown) locks.push(lock);
      if (walked === undefined) {
        // Older nodes do not list the partitions that they covered, so infer those from the locks that they returned.
        for (const { partition } of shown) own.add(partition);
        matching += piece.matching - (listed.length - shown.length);
        partitions += piece.partitions;
        continue;
      }
      for (const [partition, count] of walked) {
        if (counted.has(partition)) continue;
        matching += count;
        if (!own.has(partition)) partitions += 1;
        own.add(partition);
      }
    }
    for (const partition of own) counted.add(partition);
  }
  return { locks, matching, partitions };
}
