/**
 * Applies the commands that change a member: joining, rejoining after a restart, going down, coming up, leaving and
 * removal. Each command updates the member and all partitions in which it takes part.
 *
 * The command handlers return null on success. Otherwise they return the reason for the rejection and leave the draft
 * unchanged.
 */

import { NEVER_ABSENT, withHealthAt } from './absence.ts';
import { type MapMember, type MapPartition, NO_MEMBER } from './cluster-map.ts';
import type { MapDraft } from './cluster-map-draft.ts';
import type { AdmitCommand, HealthCommand, JoinCommand, LeaveCommand, MemberIncarnation } from './commands.ts';
import { elect } from './election.ts';
import { electorateOf, memberAt, memberIn, memberOf, recentFailures } from './electorate.ts';
import { REMOVED_MAX } from './record-fields.ts';
import { roleAtJoin } from './standby.ts';
import { HEALING_VERSION } from './versions.ts';
import { zonesIn } from './zones.ts';

const FAILURES_RETAINED = 10;

/** The maximum number of members. Every member receives the Raft log, and Raft encodes the member count in one byte. */
export const MEMBERS_MAX = 255;

/**
 * The longest time for which a member that was removed while unreachable can keep serving, before it notices that it
 * has no commander (R9). This value is written into the cluster map when a partition is lost, so it must be the same on
 * all nodes.
 */
export const ALL_STOPPED_MS = 32_000;
/**
 * How long to wait after a partition is lost through a restart. The old process no longer serves, but a read lease that
 * it granted can remain valid for this long (R12).
 */
export const READ_LEASE_WAIT_MS = 1_000;

export function join(draft: MapDraft, command: JoinCommand): string | null {
  const { clusterVersion } = draft.settings;
  if (command.protocolVersion < clusterVersion) {
    return `${command.address} supports protocol version ${command.protocolVersion}, but the cluster requires ${clusterVersion}; upgrade that node`;
  }
  if (draft.removed.includes(command.id))
    return `${command.address} was removed by an operator; to let it rejoin, move its state directory aside`;
  const known = memberOf(draft, command.id);
  const holder = memberAt(draft, command.address);
  if (holder !== null && holder.id !== command.id) {
    const rejection =
      holder.health === 'up'
        ? `${holder.address} is the address of a member that is up`
        : removalRejection(draft, holder);
    if (rejection !== null) return rejection;
  }
  if (known !== null && known.former === command.incarnation) {
    return `${known.address} has already joined with a newer incarnation; two processes may be using copies of one state directory`;
  }
  const slot = known?.slot ?? freeSlot(draft);
  const others = draft.members.filter((member) => member !== null && member.slot !== slot).length;
  if (slot === NO_MEMBER || (tracksAbsence(draft) && others >= MEMBERS_MAX)) {
    return `a cluster has at most ${MEMBERS_MAX} members; remove one first`;
  }

  if (holder !== null && holder.id !== command.id) removeMember(draft, holder, command.nowMs);
  if (known === null) draft.members[slot] = newcomer(draft, command, slot);
  else if (known.incarnation !== command.incarnation) rejoin(draft, known, command);
  else if (known.address !== command.address) draft.members[slot] = { ...known, address: command.address };
  return null;
}

function newcomer(draft: MapDraft, command: JoinCommand, slot: number): MapMember {
  const { id, incarnation, address, zone, protocolVersion } = command;
  const role = roleAtJoin(draft.before, command);
  const { version: joinedAt } = draft;
  const identity = { slot, id, incarnation, former: '', address, zone, role };
  return { ...identity, joinedAt, health: 'up', failuresMs: [], protocolVersion, ...NEVER_ABSENT };
}

/**
 * Registers a restarted member. The same log entry fences off its previous incarnation by removing it from all in-sync
 * and eligible sets and electing new primaries for its partitions (R3).
 */
function rejoin(draft: MapDraft, known: MapMember, command: JoinCommand): void {
  const { slot, incarnation: former } = known;
  const failuresMs = known.health === 'up' ? withFailure(known.failuresMs, command.nowMs) : known.failuresMs;
  // A restart neither resets the member's accumulated absence nor cancels its removal (H3, H10).
  const { absentMs, healthSinceMs } = withHealthAt(known, 'up', command.nowMs, tracksAbsence(draft));
  const { drainTo } = known;
  draft.members[slot] = { ...newcomer(draft, command, slot), former, failuresMs, absentMs, healthSinceMs, drainTo };
  requestPlacement(draft, slot);
  if (tracksAbsence(draft) && command.zone !== known.zone) draft.unplacedSince = draft.version;
  draft.changePartitions((partition) => withoutReplica(partition, draft, known, command.nowMs, READ_LEASE_WAIT_MS));
}

/** Returns the lowest slot that is free and not referenced by any partition, or NO_MEMBER if there is none. */
function freeSlot(draft: MapDraft): number {
  const named = new Set(
    draft.before.partitions.flatMap((partition) => [...electorateOf(partition), ...partition.target]),
  );
  for (let slot = 0; slot < NO_MEMBER; slot++) {
    if ((draft.members[slot] ?? null) === null && !named.has(slot)) return slot;
  }
  return NO_MEMBER;
}

/**
 * Returns the partition without a member whose replica is permanently gone. Marks the partition as lost if that was its
 * last up-to-date replica.
 */
function withoutReplica(
  partition: MapPartition,
  draft: MapDraft,
  member: MapMember,
  nowMs: number,
  waitMs: number,
): MapPartition {
  const { slot } = member;
  const electorate = electorateOf(partition);
  if (!electorate.includes(slot)) return partition;
  const isr = partition.isr.filter((other) => other !== slot);
  const eligible = partition.eligible.filter((other) => other !== slot);
  const rest = { ...partition, isr, eligible };
  if (electorate.length === 1) {
    return { ...rest, primary: NO_MEMBER, lost: { sinceMs: nowMs, keepers: [member.address], waitMs } };
  }
  return partition.primary === slot ? elect(rest, draft, nowMs) : rest;
}

/** Promotes a standby member to a data member (S27). The draft then flags the map for a new replica placement. */
export function admit(draft: MapDraft, command: AdmitCommand): string | null {
  const member = findMember(draft, command);
  if (typeof member === 'string') return member;
  if (member.role === 'standby') draft.members[member.slot] = { ...member, role: 'data' };
  return null;
}

export function changeHealth(draft: MapDraft, command: HealthCommand): string | null {
  const member = findMember(draft, command);
  if (typeof member === 'string') return member;
  if (command.kind === 'down') goDown(draft, member, command.nowMs);
  else comeUp(draft, member, command.nowMs);
  return null;
}

/** Returns the member that has the command's slot and incarnation, or an error message if there is none. */
export function findMember(draft: MapDraft, command: MemberIncarnation): MapMember | string {
  const member = memberIn(draft, command.slot);
  if (member === null) return `no member has slot ${command.slot}`;
  if (member.incarnation !== command.incarnation) return `${member.address} has restarted in the meantime`;
  return member;
}

function goDown(draft: MapDraft, member: MapMember, nowMs: number): void {
  if (member.health === 'down') return;
  const failuresMs = member.health === 'up' ? withFailure(member.failuresMs, nowMs) : member.failuresMs;
  draft.members[member.slot] = { ...withHealthAt(member, 'down', nowMs, tracksAbsence(draft)), failuresMs };
  draft.changePartitions((partition) => withMemberDown(partition, draft, member.slot, nowMs));
}

/**
 * Returns the partition after a member went down. The member moves from the in-sync set to the eligible set, and a new
 * primary is elected if necessary. `settle` later decides whether the member stays eligible.
 */
function withMemberDown(partition: MapPartition, draft: MapDraft, slot: number, nowMs: number): MapPartition {
  if (partition.primary === slot) return elect(partition, draft, nowMs);
  if (partition.primary === NO_MEMBER || !partition.isr.includes(slot)) return partition;
  const isr = partition.isr.filter((other) => other !== slot);
  return { ...partition, isr, eligible: [...partition.eligible, slot] };
}

/**
 * Requests a new replica placement after a member has returned or its removal was canceled. This is needed only if the
 * member has no assignments left, or if its zone would improve a partition's zone coverage (H15).
 */
export function requestPlacement(draft: MapDraft, slot: number): void {
  const isKeeper =
    tracksAbsence(draft) && draft.members[slot]?.role === 'data' && draft.members[slot]?.drainTo === null;
  if (!isKeeper) return;
  const targets = draft.before.partitions.map(({ target }) => target);
  const lacksZone = (target: readonly number[]): boolean =>
    zonesIn(draft, target) < Math.min(target.length, zonesIn(draft, [...target, slot]));
  if (targets.some(lacksZone) || !targets.some((target) => target.includes(slot))) draft.unplacedSince = draft.version;
}

function tracksAbsence({ settings }: MapDraft): boolean {
  return settings.clusterVersion >= HEALING_VERSION;
}

function withFailure(failuresMs: readonly number[], nowMs: number): readonly number[] {
  return [...recentFailures(failuresMs, nowMs), nowMs].slice(-FAILURES_RETAINED);
}

function comeUp(draft: MapDraft, member: MapMember, nowMs: number): void {
  if (member.health !== 'down') return;
  draft.members[member.slot] = withHealthAt(member, 'up', nowMs, tracksAbsence(draft));
  requestPlacement(draft, member.slot);
  draft.changePartitions((partition) => {
    const canBePrimary = partition.primary === NO_MEMBER && electorateOf(partition).includes(member.slot);
    return canBePrimary ? elect(partition, draft, nowMs) : partition;
  });
}

export function leave(draft: MapDraft, command: LeaveCommand): string | null {
  const member = findMember(draft, command);
  if (typeof member === 'string') return member;
  if (command.kind === 'remove') {
    const rejection = removalRejection(draft, member);
    if (rejection === null) removeMember(draft, member, command.nowMs);
    return rejection;
  }
  if (member.health === 'down') return `${member.address} is down`;
  if (member.health === 'up') draft.members[member.slot] = { ...member, health: 'leaving' };
  return null;
}

/** Returns why the member cannot be removed from the cluster map, or null if it can. */
function removalRejection(draft: MapDraft, member: MapMember): string | null {
  if (member.health === 'down') return null;
  const isKeeper = draft.before.partitions.some((partition) => electorateOf(partition).includes(member.slot));
  return isKeeper ? `${member.address} still hosts partitions` : null;
}

/**
 * Removes the member from the cluster map and from all partitions.
 * @param isFinal true if an operator requested the removal, which bars the node from rejoining (H12)
 */
export function removeMember(
  draft: MapDraft,
  member: MapMember,
  nowMs: number,
  isFinal: boolean = member.drainTo !== null,
): void {
  if (isFinal) draft.removed = [...draft.removed, member.id].slice(-REMOVED_MAX);
  draft.members[member.slot] = null;
  draft.changePartitions((partition) => withoutReplica(partition, draft, member, nowMs, ALL_STOPPED_MS));
}
