/**
 * Handles Raft vote requests, which all roles treat the same way. A node grants one vote per term, and only to a
 * candidate whose log is at least as up to date as its own (Raft §5.2, §5.4.1). It grants none while its leader is
 * alive (Raft thesis 4.2.3). Granting a vote restarts the node's election timer.
 */

import type { Core } from './core.ts';
import { NO_NODE, type PreVoteRequest, type VoteRequest } from './messages.ts';

/** Returns true if a vote request must be dropped, without adopting its term, because the current leader is alive. */
export function isIgnored(core: Core, request: PreVoteRequest | VoteRequest): boolean {
  if (request.type === 'vote' && request.isTransfer) return false;
  if (core.leader === core.id) return true; // A leader steps down on its own when it loses its quorum.
  return core.leader !== NO_NODE && core.clock.isSticky;
}

/** Grants or denies a vote or pre-vote request and sends the reply. */
export function answerVote(core: Core, request: PreVoteRequest | VoteRequest): void {
  const isGranted = mayGrant(core, request);
  const { from } = request;
  if (request.type === 'pre-vote') {
    // A granted pre-vote echoes the requested term, so that the candidate cannot count it in another election.
    const term = isGranted ? request.term : core.term;
    core.send({ type: 'pre-vote-reply', from: core.id, to: from, term, isGranted });
    return;
  }
  if (isGranted) {
    core.vote = from;
    core.clock.restart(core.rank);
  }
  core.send({ type: 'vote-reply', from: core.id, to: from, term: core.term, isGranted });
}

function mayGrant(core: Core, request: PreVoteRequest | VoteRequest): boolean {
  if (!core.log.isCoveredBy({ index: request.lastIndex, term: request.lastTerm })) return false;
  if (request.term < core.term) return false;
  if (request.type === 'pre-vote' && request.term > core.term) return true;
  return core.vote === request.from || (core.vote === NO_NODE && core.leader === NO_NODE);
}
