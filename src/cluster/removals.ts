/**
 * Members that an operator removes (H10, H11). Judged when the command is applied: of two removals, each harmless alone, the second
 * one may have to wait. A function here returns null, or why it refuses and what to do; then it has not touched the draft.
 */
import { type ClusterMap, type MapMember, NO_MEMBER } from './cluster-map.ts';
import type { MapDraft } from './cluster-map-draft.ts';
import type { DrainCommand, DropCommand, LeaveCommand } from './commands.ts';
import { dataMembers, electorateOf, isUpKeeper, memberIn, memberOf, wantedMin } from './electorate.ts';
import { named, placeAgain, takeOff } from './membership-changes.ts';
import type { Observation } from './silence.ts';

/** What it keeps is to go to others; it stays in every in-sync set until they hold it. */
export function drain(draft: MapDraft, command: DrainCommand): string | null {
  const member = named(draft, command);
  if (typeof member === 'string') return member;
  if (member.drainTo === command.to) return null;
  const refusal = command.to === null ? null : (needed(draft, member) ?? unfit(draft, member, command.to));
  if (refusal !== null) return refusal;
  draft.members[member.slot] = { ...member, drainTo: command.to };
  if (command.to === null) placeAgain(draft, member.slot);
  else if (member.role === 'data' && isWithoutSuccessor(draft)) draft.unplacedSince = draft.version;
  return null;
}

/** Fewer members stay than there are copies: nobody can take the places of one that leaves, so targets have to become shorter. */
function isWithoutSuccessor(draft: MapDraft): boolean {
  const staying = dataMembers(draft).filter(({ slot, drainTo }) => drainTo === null && isUpKeeper(draft, slot));
  return staying.length < draft.settings.replicas;
}

/** Fewer members than a write needs would stay. */
function needed(draft: MapDraft, { slot, role, address }: MapMember): string | null {
  if (role !== 'data') return null;
  const staying = dataMembers(draft).filter((one) => one.slot !== slot && one.drainTo === null);
  const up = staying.filter((one) => isUpKeeper(draft, one.slot)).length;
  if (staying.length === 0) return `${address} is the last member that keeps keys; add another node first`;
  const min = wantedMin(draft);
  if (up >= min) return null;
  return `without ${address} only ${up} members that keep keys are up, and a write is held by ${min}: add a node first, or lower min`;
}

function unfit(draft: MapDraft, member: MapMember, to: number): string | null {
  if (to === NO_MEMBER) return null;
  const successor = memberIn(draft, to);
  if (successor === null || to === member.slot || successor.role !== 'data')
    return 'the other is no member that keeps keys';
  return successor.drainTo === null ? null : `${successor.address} is to leave itself`;
}

/** Off the cluster map at once: it is down, and does not come back. */
export function drop(draft: MapDraft, command: DropCommand): string | null {
  const member = named(draft, command);
  if (typeof member === 'string') return member;
  if (member.health !== 'down') return `${member.address} is ${member.health}; only a member that is down can be lost`;
  const lost = draft.before.partitions.filter((partition) => {
    const electorate = electorateOf(partition);
    return electorate.length === 1 && electorate[0] === member.slot;
  });
  if (lost.length > 0 && !command.mayLose) {
    return `${lost.length} of ${draft.before.partitions.length} partitions are held by ${member.address} alone; bring it back, or say that they are lost`;
  }
  takeOff(draft, member, command.nowMs, true);
  return null;
}

/** Members that were to be removed, and keep nothing any more. The commander itself is for the next one to remove. */
export function drainedMembers(clusterMap: ClusterMap, { self, unixMs }: Observation): LeaveCommand[] {
  const leavers = clusterMap.members.filter((member): member is MapMember => member?.drainTo != null);
  return leavers
    .filter(({ slot }) => slot !== self && isDrained(clusterMap, slot))
    .filter((member) => !hasLastDurableCopy(clusterMap, member))
    .map(({ slot, incarnation }) => ({ kind: 'remove', slot, incarnation, nowMs: unixMs }));
}

/** S12: a member that is stopped while it is being removed may have the only file from which a partition can be loaded. */
function hasLastDurableCopy(clusterMap: ClusterMap, { id }: MapMember): boolean {
  const isSubstitute = (other: number): boolean => other !== id && memberOf(clusterMap, other) !== null;
  return (
    clusterMap.store?.partitions.some(({ durable }) => durable.includes(id) && !durable.some(isSubstitute)) === true
  );
}

export function isDrained(clusterMap: ClusterMap, slot: number): boolean {
  const member = memberIn(clusterMap, slot);
  // S12: its file counts until others have stored as much.
  if (member?.health === 'up' && clusterMap.store?.partitions.some(({ durable }) => durable.includes(member.id)))
    return false;
  return !clusterMap.partitions.some(
    (partition) => partition.target.includes(slot) || electorateOf(partition).includes(slot),
  );
}
