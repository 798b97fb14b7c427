/**
 * The results of Raft proposals and leadership transfers. Rejections are returned as values instead of being thrown,
 * because most are temporary.
 */

export type ProposeRejection =
  /** This node is not the leader. */
  | 'not-leader'
  /** The proposal is larger than `entryBytesMax`. */
  | 'too-large'
  /** The uncommitted entries, or the log as a whole, have reached their size limit. */
  | 'full'
  /** A leadership transfer is in progress. */
  | 'transferring'
  /** The process was paused, and a majority has not confirmed its leadership since. */
  | 'unconfirmed'
  /** A membership change must wait until an entry of the leader's term is committed. */
  | 'term-not-committed'
  /** The previous membership change is not committed yet. */
  | 'change-pending'
  /** The membership change has no effect or is not allowed, such as removing the last voter. */
  | 'no-change'
  /** The learner is too far behind to be promoted to voter. */
  | 'not-caught-up';

export type TransferRejection = 'not-leader' | 'not-a-voter' | 'transferring';

/**
 * The log position of an accepted proposal. The proposal is committed if the entry applied at `index` has this `term`,
 * and was lost if that entry has another term.
 */
export interface Accepted {
  readonly index: number;
  readonly term: number;
}

export type Proposed = { readonly accepted: Accepted } | { readonly refused: ProposeRejection };
