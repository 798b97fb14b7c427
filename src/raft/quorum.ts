/**
 * Quorum calculations for Raft. Most of them find the largest value that a majority of voters has reached. Applied to
 * match indexes, this yields the commit index (Raft §5.4). Applied to heartbeat rounds, it yields the last confirmed
 * round, and applied to reply times, the last time at which the leader had a quorum (Raft thesis 6.2).
 */

import type { NodeId } from './messages.ts';

export function majorityOf(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

/** Returns the largest value that a majority of `voters` has reached, or -Infinity if there are no voters. */
export function reachedByMajority(voters: readonly NodeId[], reached: (voter: NodeId) => number): number {
  if (voters.length === 0) return Number.NEGATIVE_INFINITY;
  const values = voters.map(reached).sort((a, b) => b - a);
  return values[majorityOf(voters.length) - 1] as number;
}

export type Tally = 'won' | 'lost' | 'open';

/** Counts the votes and returns whether the election is won, lost or still open. Ignores votes from non-voters. */
export function tally(voters: readonly NodeId[], votes: ReadonlyMap<NodeId, boolean>): Tally {
  const needed = majorityOf(voters.length);
  const granted = voters.filter((voter) => votes.get(voter) === true).length;
  const refused = voters.filter((voter) => votes.get(voter) === false).length;
  if (voters.length > 0 && granted >= needed) return 'won';
  return voters.length - refused < needed ? 'lost' : 'open';
}
