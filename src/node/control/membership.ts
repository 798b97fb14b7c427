/**
 * Who gets the log, and who votes: the next change of the Raft configuration that the leader is to make, one at a time.
 *
 *     in the cluster map, not in the log's configuration     learns
 *     gone from the cluster map                              is taken out, the leader itself last
 *     votes, and is away or to leave                         is taken out where another can vote in its place, or three are left
 *     a witness that learns                           votes
 *     nodes that learn and may vote                   vote, as long as that makes an odd number of voters,
 *                                                     three, or five where five or more nodes are up
 *     votes lie unevenly in zones                     one node of another zone votes, then one of the fullest is taken out
 *
 * An even number would survive no more failures than one less, and a single voter that has only one other to share with
 * would then stop with either of the two.
 */
import { compareRanks } from '../../base/ranks.ts';
import type { ClusterMap, MapMember } from '../../cluster/cluster-map.ts';
import { zoneOf } from '../../cluster/zones.ts';
import { type Change, isMember, MEMBERS_MAX } from '../../raft/configuration.ts';
import type { Configuration, NodeId } from '../../raft/messages.ts';

const FEW_VOTERS = 3;
const MORE_VOTERS = 5;
/** Witnesses are asked for by name; still, each one makes every entry wait. */
const VOTERS_MAX = 7;

export interface MembershipView {
  readonly self: NodeId;
  readonly configuration: Configuration;
  readonly clusterMap: ClusterMap;
  /** Heard a moment ago, by Raft. */
  isHeard(id: NodeId): boolean;
  /** It is down for so long that somebody else may vote in its place. */
  isAway(id: NodeId): boolean;
  /** It is down for so long that nobody waits for it any more. */
  isLost(id: NodeId): boolean;
  /** It has asked for a vote, and holds what is committed. */
  isReadyToVote(id: NodeId): boolean;
}

export function nextChange(view: MembershipView): Change | null {
  const change = removal(view) ?? replacement(view) ?? addition(view);
  if (change !== null) return change;
  const wanted = votersByZone(view);
  return wanted === null ? promotion(view) : stepTowards(wanted, view);
}

function removal({ self, configuration, clusterMap, isHeard }: MembershipView): Change | null {
  const { voters, learners } = configuration;
  const isGone = (id: NodeId): boolean => !clusterMap.members.some((member) => member?.id === id);
  const [learner] = learners.filter(isGone);
  if (learner !== undefined) return { kind: 'remove', id: learner };
  const gone = voters.filter(isGone);
  const voter = gone.find((id) => id !== self) ?? gone[0];
  if (voter === undefined) return null;
  const remaining = voters.filter((id) => id !== voter);
  const heard = remaining.filter((id) => id === self || isHeard(id));
  // Those who remain must be able to commit, and to go on, without the one that is taken out.
  return heard.length > remaining.length / 2 ? { kind: 'remove', id: voter } : null;
}

/**
 * H14: of five voters that are lost one by one the last two would stand still; three that were left over in time go on. The absent
 * one goes first, so that no majority ever depends on the newcomer.
 */
function replacement(view: MembershipView): Change | null {
  const { self, configuration, isHeard, isAway, isLost } = view;
  const { voters } = configuration;
  const away =
    voters.find((id) => id !== self && !isHeard(id) && isAway(id)) ??
    voters.find((id) => id !== self && !stays(view, id));
  if (away === undefined) return null;
  const remaining = voters.filter((id) => id !== away);
  const heard = remaining.filter((id) => id === self || isHeard(id));
  if (heard.length <= remaining.length / 2) return null;
  const hasSuccessor = candidatesOf(view).length > 0;
  return hasSuccessor || (isLost(away) && heard.length >= FEW_VOTERS) ? { kind: 'remove', id: away } : null;
}

function addition({ configuration, clusterMap }: MembershipView): Change | null {
  if (configuration.voters.length + configuration.learners.length >= MEMBERS_MAX) return null;
  const member = clusterMap.members.find((one) => one !== null && !isMember(configuration, one.id));
  return member === null || member === undefined ? null : { kind: 'add-learner', id: member.id };
}

/** It is a member, and nobody removes it. */
function stays({ clusterMap }: MembershipView, id: NodeId): boolean {
  return clusterMap.members.find((member) => member?.id === id)?.drainTo === null;
}

function candidatesOf(view: MembershipView): NodeId[] {
  const { configuration, isHeard, isReadyToVote } = view;
  return configuration.learners.filter((id) => isHeard(id) && isReadyToVote(id) && stays(view, id));
}

function promotion(view: MembershipView): Change | null {
  const { configuration, clusterMap } = view;
  const { voters } = configuration;
  if (voters.length >= VOTERS_MAX) return null;
  const candidates = candidatesOf(view);
  const members = clusterMap.members.filter((member) => member !== null);
  const witness = members.find(({ id, role }) => role === 'witness' && candidates.includes(id));
  if (witness !== undefined) return { kind: 'add-voter', id: witness.id };
  const up = members.filter(({ health, role }) => health === 'up' && role === 'data');
  const wanted = Math.min(up.length >= MORE_VOTERS ? MORE_VOTERS : FEW_VOTERS, voters.length + candidates.length);
  const odd = wanted % 2 === 0 ? wanted - 1 : wanted;
  // The longest-lived first: they are the ones that will lead.
  const [first] = up.filter(({ id }) => candidates.includes(id)).sort((one, other) => one.joinedAt - other.joinedAt);
  return first !== undefined && voters.length < odd ? { kind: 'add-voter', id: first.id } : null;
}

/** H15: who should vote, zone after zone in turn; fewer where else one of three zones would have a majority. Null: zones do not matter. */
function votersByZone(view: MembershipView): NodeId[] | null {
  const {
    self,
    configuration: { voters },
    clusterMap,
  } = view;
  const candidates = candidatesOf(view);
  const able = clusterMap.members
    .filter((member) => member !== null)
    .filter(({ id, health }) => voters.includes(id) || (health === 'up' && candidates.includes(id)));
  const zones = [...Map.groupBy(able, zoneOf).values()];
  if (zones.length < 2 || zones.length === able.length) return null;
  const rank = ({ id, role, joinedAt, slot }: MapMember): number[] => [
    Number(id !== self),
    Number(role !== 'witness'),
    Number(!voters.includes(id)),
    joinedAt,
    slot,
  ];
  const byRank = (one: MapMember, other: MapMember): number => compareRanks(rank(one), rank(other));
  const line = zones
    .flatMap((zone) => zone.sort(byRank).map((member, at) => ({ member, votesOfZone: at + 1 })))
    .sort((one, other) => one.votesOfZone - other.votesOfZone || byRank(one.member, other.member));
  const most = Math.min(able.length, Math.max(voters.length, MORE_VOTERS));
  let count = most % 2 === 0 ? most - 1 : most;
  while (zones.length >= FEW_VOTERS && (line[count - 1]?.votesOfZone ?? 0) > count / 2) count -= 2;
  return line.slice(0, count).map(({ member }) => member.id);
}

/** Votes move only while all voters are heard, and the new one comes first: so the cluster can lose as many nodes all the time. */
function stepTowards(
  wanted: readonly NodeId[],
  { self, configuration: { voters }, isHeard }: MembershipView,
): Change | null {
  if (voters.length >= wanted.length && !voters.every((id) => id === self || isHeard(id))) return null;
  const isOneTooMany = voters.length > wanted.length;
  const id = isOneTooMany ? voters.find((one) => !wanted.includes(one)) : wanted.find((one) => !voters.includes(one));
  return id === undefined ? null : { kind: isOneTooMany ? 'remove' : 'add-voter', id };
}
