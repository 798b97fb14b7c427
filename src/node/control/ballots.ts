/**
 * Single-decree Paxos for bootstrapping a cluster, written as pure functions of the nodes' votes.
 *
 * A vote consists of the ballot that a node has promised and the proposal that it last accepted. Every node repeatedly
 * broadcasts its vote, so there are no replies and any message may be lost. Any two groups of `quorum` nodes overlap as
 * long as fewer than 2 × `quorum` nodes take part, so all groups reach the same decision.
 */
import type { BootstrapSet } from '../../protocol/control-codec.ts';
import type { Ballot, Vote } from '../../protocol/vote-codec.ts';

export const noVote: Vote = { promised: { round: 0, nodeId: 0 }, accepted: null };

/** The votes of all nodes, including this one, by node ID. */
export type Votes = ReadonlyMap<number, Vote>;

function isLater(one: Ballot, other: Ballot): boolean {
  return one.round > other.round || (one.round === other.round && one.nodeId > other.nodeId);
}

function isSame(one: Ballot, other: Ballot): boolean {
  return one.round === other.round && one.nodeId === other.nodeId;
}

/**
 * Returns this node's vote, updated with the promise and accepted proposal in another node's vote. Returns `own` itself
 * if nothing changes.
 */
export function mergeVote(own: Vote, { promised, accepted }: Vote): Vote {
  let vote = own;
  const isNews = accepted !== null && (own.accepted === null || isLater(accepted.ballot, own.accepted.ballot));
  if (isNews && !isLater(own.promised, accepted.ballot)) vote = { promised: accepted.ballot, accepted };
  return isLater(promised, vote.promised) ? { ...vote, promised } : vote;
}

/** Returns a ballot led by `nodeId` that is higher than any this node has seen. */
export function nextBallot({ promised }: Vote, nodeId: number): Ballot {
  return { round: promised.round + 1, nodeId };
}

/**
 * Returns the vote with which this node proposes a bootstrap configuration in its own ballot. Returns null if a quorum
 * has not promised that ballot yet, or if the node has already proposed. As Paxos requires, the most recently accepted
 * proposal is reused, and `newSet` is called only if there is none.
 */
export function proposal(
  votes: Votes,
  self: number,
  quorum: number,
  newSet: (nodes: readonly number[]) => BootstrapSet,
): Vote | null {
  const own = votes.get(self) ?? noVote;
  const ballot = own.promised;
  if (ballot.nodeId !== self || (own.accepted !== null && isSame(own.accepted.ballot, ballot))) return null;
  const promises = [...votes].filter(([, { promised }]) => isSame(promised, ballot));
  if (promises.length < quorum) return null;
  const accepted = promises.flatMap(([, vote]) => (vote.accepted === null ? [] : [vote.accepted]));
  const [last] = accepted.sort((one, other) => (isLater(one.ballot, other.ballot) ? -1 : 1));
  const set = last?.set ?? newSet(promises.map(([nodeId]) => nodeId));
  return { promised: ballot, accepted: { ballot, set } };
}

/** Returns the bootstrap configuration that a quorum has accepted in the same ballot, or null if there is none yet. */
export function decidedSet(votes: Votes, quorum: number): BootstrapSet | null {
  const accepted = [...votes.values()].flatMap((vote) => (vote.accepted === null ? [] : [vote.accepted]));
  const decided = accepted.find(({ ballot }) => accepted.filter((one) => isSame(one.ballot, ballot)).length >= quorum);
  return decided?.set ?? null;
}
