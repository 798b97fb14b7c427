/**
 * Decides the next change to the Raft configuration, that is, to the voters and learners. The leader makes one change
 * at a time:
 *
 *     member missing from the configuration   is added as a learner
 *     node no longer in the cluster map       is removed, the leader itself last
 *     voter that is absent or being removed   is removed if another node can replace it or three voters remain
 *     only voter, drained for its removal     gets a second voter, to which it transfers the leadership
 *     witness that is a learner               is promoted to voter
 *     other learners that may vote            are promoted until there are three voters, or five with five or more nodes up
 *     voters spread unevenly over zones       a node in another zone is promoted, then one in the fullest zone is removed
 *
 * The target number of voters is always odd. An even number tolerates no more failures than the odd number below it,
 * and a cluster with two voters would stop when either of them fails.
 */

import { compareRanks } from '../../base/arrays.ts';
import type { ClusterMap, MapMember } from '../../cluster/cluster-map.ts';
import { allMembers, memberOf } from '../../cluster/electorate.ts';
import { isDrained } from '../../cluster/removals.ts';
import { zoneOf } from '../../cluster/zones.ts';
import { type Change, isMember, MEMBERS_MAX } from '../../raft/configuration.ts';
import type { Configuration, NodeId } from '../../raft/messages.ts';

const FEW_VOTERS = 3;
const MORE_VOTERS = 5;
/**
 * The maximum number of voters. Witnesses are promoted beyond the usual five, but each additional voter slows down
 * commits.
 */
const VOTERS_MAX = 7;

export interface MembershipView {
  readonly self: NodeId;
  readonly configuration: Configuration;
  readonly clusterMap: ClusterMap;
  /** Returns true if Raft has recently received a message from the node. */
  isHeard(id: NodeId): boolean;
  /** Returns true if the node has been down for so long that another node may replace it as a voter. */
  isAway(id: NodeId): boolean;
  /**
   * Returns true if the node has been down for so long that it may be removed as a voter even without a replacement.
   */
  isLost(id: NodeId): boolean;
  /** Returns true if the node has requested to become a voter and has caught up with the Raft log. */
  isReadyToVote(id: NodeId): boolean;
}

export function nextChange(view: MembershipView): Change | null {
  const change = removal(view) ?? replacement(view) ?? addition(view) ?? succession(view);
  if (change !== null) return change;
  const wanted = votersByZone(view);
  return wanted === null ? promotion(view) : stepTowards(wanted, view);
}

function removal(view: MembershipView): Change | null {
  const { self, configuration, clusterMap, isHeard } = view;
  const { voters, learners } = configuration;
  const isGone = (id: NodeId): boolean => memberOf(clusterMap, id) === null;
  const [learner] = learners.filter(isGone);
  if (learner !== undefined) return { kind: 'remove', id: learner };
  const gone = voters.filter(isGone);
  const voter = gone.find((id) => id !== self) ?? gone[0];
  if (voter === undefined) return null;
  const remaining = voters.filter((id) => id !== voter);
  const heard = remaining.filter((id) => id === self || isHeard(id));
  // A majority of the remaining voters must be responsive, or Raft could not commit after the removal.
  if (heard.length > remaining.length / 2) return { kind: 'remove', id: voter };
  // The operator may stop the removed node at any time, so replacing a silent voter first could lose the majority.
  const [successor] = candidatesOf(view);
  return successor === undefined ? null : { kind: 'add-voter', id: successor };
}

/**
 * Returns the removal of a voter that is absent or being removed, or null if there is none (H14). Removing absent
 * voters in time lets a cluster survive successive failures that would otherwise cost it its majority. The old voter is
 * removed before its successor is added, so that no majority depends on the new node.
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

/** Returns the promotion of a learner if the only voter could otherwise never be removed. */
function succession(view: MembershipView): Change | null {
  const { self, configuration, clusterMap } = view;
  const member = memberOf(clusterMap, self);
  if (configuration.voters.length > 1 || member?.drainTo == null || !isDrained(clusterMap, member.slot)) return null;
  const [id] = candidatesOf(view);
  return id === undefined ? null : { kind: 'add-voter', id };
}

/** Returns true if the node is a member and is not being removed. */
function stays({ clusterMap }: MembershipView, id: NodeId): boolean {
  return memberOf(clusterMap, id)?.drainTo === null;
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
  const members = allMembers(clusterMap);
  const witness = members.find(({ id, role }) => role === 'witness' && candidates.includes(id));
  if (witness !== undefined) return { kind: 'add-voter', id: witness.id };
  const up = members.filter(({ health, role }) => health === 'up' && role === 'data');
  const wanted = Math.min(up.length >= MORE_VOTERS ? MORE_VOTERS : FEW_VOTERS, voters.length + candidates.length);
  const odd = wanted % 2 === 0 ? wanted - 1 : wanted;
  // Promote the member with the longest uptime first, because those are preferred as leaders.
  // A standby member comes last, but must be able to complete the odd number for which it was counted.
  const rank = ({ role, joinedAt }: MapMember): number[] => [Number(role !== 'data'), joinedAt];
  const [first] = members
    .filter(({ id, health }) => health === 'up' && candidates.includes(id))
    .sort((one, other) => compareRanks(rank(one), rank(other)));
  return first !== undefined && voters.length < odd ? { kind: 'add-voter', id: first.id } : null;
}

/**
 * Returns the nodes that should be voters, picked from each zone in turn, or null if zones make no difference (H15).
 * With three or more zones, it picks fewer voters if one zone would otherwise have a majority.
 */
function votersByZone(view: MembershipView): NodeId[] | null {
  const { self, clusterMap } = view;
  const { voters } = view.configuration;
  const candidates = candidatesOf(view);
  const able = allMembers(clusterMap).filter(
    ({ id, health }) => voters.includes(id) || (health === 'up' && candidates.includes(id)),
  );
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

/**
 * Returns the next configuration change towards the `wanted` voters, or null. Votes are moved only while all voters are
 * responsive, and the new voter is added first, so that fault tolerance never drops.
 */
function stepTowards(
  wanted: readonly NodeId[],
  { self, configuration: { voters }, isHeard }: MembershipView,
): Change | null {
  if (voters.length >= wanted.length && !voters.every((id) => id === self || isHeard(id))) return null;
  const isOneTooMany = voters.length > wanted.length;
  const id = isOneTooMany ? voters.find((one) => !wanted.includes(one)) : wanted.find((one) => !voters.includes(one));
  return id === undefined ? null : { kind: isOneTooMany ? 'remove' : 'add-voter', id };
}
