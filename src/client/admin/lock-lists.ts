/**
 * Puts together what nodes have told of the locks of the partitions that each is primary of. A partition that was handed over
 * meanwhile may have been told of by two nodes: it counts once. Or by none: then it is missing in `partitions`.
 */
import type { LockFacts, LocksAnswer } from '../../protocol/lock-facts.ts';

export interface LocksTogether {
  readonly locks: readonly LockFacts[];
  readonly matching: number;
  /** Told of. */
  readonly partitions: number;
}

/** `answers`: of each node all pieces of one listing. */
export function together(answers: readonly (readonly LocksAnswer[])[]): LocksTogether {
  const locks: LockFacts[] = [];
  const counted = new Set<number>();
  let matching = 0;
  let partitions = 0;
  for (const pieces of answers) {
    const own = new Set<number>();
    for (const { locks: listed, walked, ...piece } of pieces) {
      const shown = listed.filter(({ partition }) => !counted.has(partition));
      for (const lock of shown) locks.push(lock);
      if (walked === undefined) {
        // A node of the first release: which partitions it has told of is known of those with locks.
        for (const { partition } of shown) own.add(partition);
        matching += piece.matching - (listed.length - shown.length);
        partitions += piece.partitions;
        continue;
      }
      for (const [partition, inIt] of walked) {
        if (counted.has(partition)) continue;
        matching += inIt;
        if (!own.has(partition)) partitions += 1;
        own.add(partition);
      }
    }
    for (const partition of own) counted.add(partition);
  }
  return { locks, matching, partitions };
}
