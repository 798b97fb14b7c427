/** A revision names an entry of a partition's log, and the state after it. */
export interface Revision {
  readonly epoch: number;
  readonly operation: number;
}

export const NO_REVISION: Revision = { epoch: 0, operation: 0 };

/** Below 0: `one` is older. */
export function compareRevisions(one: Revision, other: Revision): number {
  return one.epoch - other.epoch || one.operation - other.operation;
}

export function revisionText(revision: Revision | null): string {
  return revision === null ? 'none' : `${revision.epoch}/${revision.operation}`;
}
