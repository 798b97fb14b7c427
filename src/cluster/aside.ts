/**
 * The effects of setting a sick member aside (H29). The member loses its primary roles immediately. It keeps following
 * its partitions, but is in an in-sync set only while the partition needs it.
 */

import type { MapPartition } from './cluster-map.ts';
import type { MapDraft } from './cluster-map-draft.ts';
import type { SicknessCommand } from './commands.ts';
import { choosePrimary, primaryEpoch } from './election.ts';
import { isUpDataMember, type Membership, memberIn, severityOf, wantedMin } from './electorate.ts';
import { findMember } from './membership-changes.ts';
import { SECOND_REPLICA_VERSION } from './versions.ts';
import { addsSecondZone } from './zones.ts';

/**
 * The reason why a partition needs a member that is set aside. Without the member, it would have fewer than `min`
 * in-sync replicas, could not complete a move, or would lack a second replica or a second zone.
 */
type Need = 'min' | 'move' | 'replica' | 'zone';

/** Records or clears a member's sickness. Returns null on success, or the reason for the rejection. */
export function changeSickness(draft: MapDraft, command: SicknessCommand): string | null {
  const member = findMember(draft, command);
  if (typeof member === 'string') return member;
  const { slot, reason, isAside, roundTripMs, nowMs } = command;
  const { aside, warning, ...healthy } = member;
  const sickness = reason && { reason, roundTripMs, sinceMs: (isAside ? aside : warning)?.sinceMs ?? nowMs };
  draft.members[slot] = { ...healthy, ...(sickness && (isAside ? { aside: sickness } : { warning: sickness })) };
  draft.changePartitions((partition) => {
    if (partition.primary !== slot) return partition;
    // This is a failover, because a planned hand-over would take several of the sick member's round trips.
    const to = choosePrimary({ ...partition, eligible: [] }, draft, nowMs);
    if (!isUpDataMember(draft, to) || severityOf(draft, to) >= severityOf(draft, slot)) return partition;
    return primaryEpoch(partition, draft, to, staysInSync(draft, partition, slot) ? undefined : slot);
  });
  return null;
}

/** Returns true if a primary that is being set aside stays in the in-sync set. */
function staysInSync(draft: MapDraft, partition: MapPartition, slot: number): boolean {
  const need = needFor(draft, partition, slot);
  if (draft.settings.clusterVersion >= SECOND_REPLICA_VERSION) return need !== null;
  // Version 7 removes the member in the other cases (H18), and the new primary then adds it again.
  const isLate = memberIn(draft, slot)?.aside?.reason === 'latency';
  return need === 'min' || need === 'move' || (need === 'replica' && isLate);
}

/**
 * Returns true if the member in `slot` belongs in the partition's in-sync set: it is not set aside, or `needFor`
 * applies.
 */
export function isNeeded(
  membership: Membership,
  partition: MapPartition,
  slot: number,
  unreachable?: readonly number[],
): boolean {
  return severityOf(membership, slot) === 0 || needFor(membership, partition, slot, unreachable) !== null;
}

/**
 * Returns why the partition's in-sync set needs a member that is set aside, or null if it does not. Only replicas that
 * are at least as healthy can substitute for the member.
 * @param unreachable the slots of the in-sync replicas that the primary cannot reach
 */
export function needFor(
  membership: Membership,
  partition: MapPartition,
  slot: number,
  unreachable: readonly number[] = [],
): Need | null {
  const substitutes = partition.isr.filter(
    (other) =>
      other !== slot &&
      isUpDataMember(membership, other) &&
      !unreachable.includes(other) &&
      severityOf(membership, other) <= severityOf(membership, slot),
  );
  if (substitutes.length < wantedMin(membership)) return 'min';
  if (isAwaitedByMove(membership, partition, slot)) return 'move';
  if (substitutes.length < 2) return 'replica';
  return addsSecondZone(membership, substitutes, slot) ? 'zone' : null;
}

/** Returns true if a replica that is moving away waits only for members that are set aside, including this one (H5). */
function isAwaitedByMove(membership: Membership, { isr, target, primary }: MapPartition, slot: number): boolean {
  const hasHealthyTarget = target.some((other) => severityOf(membership, other) === 0);
  const isMoving =
    target.includes(slot) && isr.some((other) => !(other === primary && hasHealthyTarget) && !target.includes(other));
  return isMoving && target.every((other) => isr.includes(other) || severityOf(membership, other) > 0);
}
