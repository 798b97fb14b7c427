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
    return primaryEpoch(partition, draft, to, isNeeded(draft, partition, slot) ? undefined : slot);
  });
  return null;
}

/**
 * Returns true if the member in `slot` belongs in the partition's in-sync set: it is not set aside, or too few in-sync
 * replicas are at least as healthy, or a replica that is moving away waits for it (H5).
 * @param unreachable the slots of the in-sync replicas that the primary cannot reach
 */
export function isNeeded(
  membership: Membership,
  { isr, target, primary }: MapPartition,
  slot: number,
  unreachable: readonly number[] = [],
): boolean {
  const reason = memberIn(membership, slot)?.aside?.reason;
  if (reason === undefined) return true;
  const isSubstitute = (other: number): boolean =>
    other !== slot &&
    isUpDataMember(membership, other) &&
    !unreachable.includes(other) &&
    severityOf(membership, other) <= severityOf(membership, slot);
  if (isr.filter(isSubstitute).length < Math.max(wantedMin(membership), reason === 'latency' ? 2 : 1)) return true;
  const hasHealthyTarget = target.some((other) => severityOf(membership, other) === 0);
  const isMoving =
    target.includes(slot) && isr.some((other) => !(other === primary && hasHealthyTarget) && !target.includes(other));
  return isMoving && target.every((other) => isr.includes(other) || severityOf(membership, other) > 0);
}
