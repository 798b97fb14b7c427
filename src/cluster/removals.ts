/**
 * Applies an operator's removal of members (H10, H11). A removal is validated when its command is applied, because two
 * removals that are each safe on their own may be unsafe together.
 *
 * The command handlers return null on success. Otherwise they return the reason for the rejection and leave the draft
 * unchanged.
 */
import { type ClusterMap, type MapMember, NO_MEMBER } from './cluster-map.ts';
import type { MapDraft } from './cluster-map-draft.ts';
import type { DrainCommand, DropCommand, LeaveCommand } from './commands.ts';
import { dataMembers, electorateOf, isUpDataMember, memberIn, memberOf, wantedMin } from './electorate.ts';
import type { Observation } from './failure-detector.ts';
import { findMember, removeMember, requestPlacement } from './membership-changes.ts';

/**
 * Starts or cancels moving a member's replicas to other members. The member stays in its in-sync sets until its
 * successors have caught up.
 */
export function drain(draft: MapDraft, command: DrainCommand): string | null {
  const member = findMember(draft, command);
  if (typeof member === 'string') return member;
  if (member.drainTo === command.to) return null;
  const rejection =
    command.to === null
      ? null
      : (rejectIfTooFewRemain(draft, member) ?? rejectIfInvalidSuccessor(draft, member, command.to));
  if (rejection !== null) return rejection;
  draft.members[member.slot] = { ...member, drainTo: command.to };
  if (command.to === null) requestPlacement(draft, member.slot);
  else if (member.role === 'data' && isWithoutSuccessor(draft)) draft.unplacedSince = draft.version;
  return null;
}

/**
 * Returns true if fewer data members remain than the replication factor. No member can then take over the departing
 * replicas, so the partitions must be placed again with fewer replicas.
 */
function isWithoutSuccessor(draft: MapDraft): boolean {
  const staying = dataMembers(draft).filter(({ slot, drainTo }) => drainTo === null && isUpDataMember(draft, slot));
  return staying.length < draft.settings.replicas;
}

/** Returns an error message if removing the member would leave too few members to commit writes, or null otherwise. */
function rejectIfTooFewRemain(draft: MapDraft, { slot, role, address }: MapMember): string | null {
  if (role !== 'data') return null;
  const staying = dataMembers(draft).filter((one) => one.slot !== slot && one.drainTo === null);
  const up = staying.filter((one) => isUpDataMember(draft, one.slot)).length;
  if (staying.length === 0) return `${address} is the last data member; add another node first`;
  const members = draft.members.map((one) => (one?.slot === slot ? { ...one, drainTo: NO_MEMBER } : one));
  const min = wantedMin({ members, settings: draft.settings });
  if (up >= min) return null;
  return `without ${address} only ${up} data members would be up, but a write needs ${min}; add a node first, or lower min`;
}

function rejectIfInvalidSuccessor(draft: MapDraft, member: MapMember, to: number): string | null {
  if (to === NO_MEMBER) return null;
  const successor = memberIn(draft, to);
  if (successor === null || to === member.slot || successor.role !== 'data')
    return 'the successor must be another data member';
  return successor.drainTo === null ? null : `${successor.address} is also being removed`;
}

/** Immediately and permanently removes a member that is down. */
export function drop(draft: MapDraft, command: DropCommand): string | null {
  const member = findMember(draft, command);
  if (typeof member === 'string') return member;
  if (member.health !== 'down')
    return `${member.address} is ${member.health}; only a member that is down can be removed with --lost`;
  const lost = draft.before.partitions.filter((partition) => {
    const electorate = electorateOf(partition);
    return electorate.length === 1 && electorate[0] === member.slot;
  });
  if (lost.length > 0 && !command.mayLose) {
    return `${lost.length} of ${draft.before.partitions.length} partitions exist only on ${member.address}; restart that node, or accept the loss of these partitions with --yes`;
  }
  removeMember(draft, member, command.nowMs, true);
  return null;
}

/**
 * Returns `remove` commands for the members that are being removed and no longer hold any data. The commander skips
 * itself and is removed by its successor.
 */
export function drainedMembers(clusterMap: ClusterMap, { self, unixMs }: Observation): LeaveCommand[] {
  const leavers = clusterMap.members.filter((member): member is MapMember => member?.drainTo != null);
  return leavers
    .filter(({ slot }) => slot !== self && isDrained(clusterMap, slot))
    .filter((member) => !hasLastDurableCopy(clusterMap, member))
    .map(({ slot, incarnation }) => ({ kind: 'remove', slot, incarnation, nowMs: unixMs }));
}

/**
 * Returns true if the member has the only up-to-date stored copy of some partition. This can happen if it is stopped
 * while it is being removed (S12).
 */
function hasLastDurableCopy(clusterMap: ClusterMap, { id }: MapMember): boolean {
  const isSubstitute = (other: number): boolean => other !== id && memberOf(clusterMap, other) !== null;
  return (
    clusterMap.store?.partitions.some(({ durable }) => durable.includes(id) && !durable.some(isSubstitute)) === true
  );
}

/** Returns true if an operator is removing a data member. */
export function isRemoving(clusterMap: ClusterMap): boolean {
  return dataMembers(clusterMap).some(({ drainTo }) => drainTo !== null);
}

export function isDrained(clusterMap: ClusterMap, slot: number): boolean {
  const member = memberIn(clusterMap, slot);
  // The member's stored copies are needed until other members have stored the same data (S12).
  if (member?.health === 'up' && clusterMap.store?.partitions.some(({ durable }) => durable.includes(member.id)))
    return false;
  return !clusterMap.partitions.some(
    (partition) => partition.target.includes(slot) || electorateOf(partition).includes(slot),
  );
}
