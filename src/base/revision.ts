/** A revision identifies an entry in a partition's log, and the partition's state after that entry. */
export interface Revision {
  readonly epoch: number;
  readonly operation: number;
}

/**
 * The highest epoch that can be derived from the wall clock (the year 2097). It leaves 268 million epochs for
 * failovers.
 */
export const CLOCK_EPOCH_MAX: number = 0xffff_ffff - 2 ** 28;

export const NO_REVISION: Revision = { epoch: 0, operation: 0 };

/**
 * Compares two revisions. Returns a negative number if `one` is older, 0 if they are equal, and a positive number
 * otherwise.
 */
export function compareRevisions(one: Revision, other: Revision): number {
  return one.epoch - other.epoch || one.operation - other.operation;
}

export function revisionText(revision: Revision | null): string {
  return revision === null ? 'none' : `${revision.epoch}/${revision.operation}`;
}
