/**
 * Elects the next primary of a partition and computes its new in-sync and eligible sets (R14).
 *
 * The union of these two sets is the *electorate*. Every member of the electorate holds every committed entry, for
 * these reasons:
 *
 * 1. *Commit rule.* A primary acts on the newest map version that it has applied, v. It commits only if the in-sync set
 *    of v has at least `min` members, and only entries that are held by that entire set and by every in-sync set that
 *    it has proposed (R5).
 *
 * 2. *Within an epoch, a commit needs the entire electorate of the newest version n ≥ v.* Between v and n, the in-sync
 *    set grows only through the primary's own compare-and-set proposals (R1). A member becomes eligible only through an
 *    entry that leaves fewer than `min` members in sync, and it was in sync until then. It stays eligible only while
 *    the set is that small or there is no primary. So a member that is eligible in n was in sync in every version
 *    before its removal, and the primary commits nothing in any version since.
 *
 * 3. *Adding a replica.* A replica is added only after it has reached the commit point in the current epoch, and must
 *    acknowledge every entry from the proposal on (R19). This applies only to the incarnation that the primary observed
 *    (R3).
 *
 * 4. *A new epoch.* Any subset of the electorate can be the next electorate, because each member holds everything
 *    committed so far. If the previous primary commits an entry later, based on an old version, then by point 2 the
 *    entire electorate has acknowledged that entry. The new primary did so before it learned of the new epoch, because
 *    it acknowledges no older epoch afterwards (R2). The entry is therefore in the new primary's log, which is never
 *    truncated (R15), and other replicas are truncated only where they differ from that log.
 *
 * 5. *Restarts.* A member that has lost its memory returns as a new incarnation, which is in neither set until it has
 *    caught up and is added again (R3, R4).
 *
 * For the same reasons, the last member of an electorate is never removed for being unresponsive: it may return with
 * all the data.
 */
import { compareRanks } from '../base/arrays.ts';
import { type MapMember, type MapPartition, NO_MEMBER } from './cluster-map.ts';
import { electorateOf, isAlive, isFlapping, type Membership, memberIn, severityOf } from './electorate.ts';

/**
 * Returns the partition in a new epoch with the best available up-to-date replica as primary, or without a primary if
 * no such replica is alive.
 */
export function elect(partition: MapPartition, membership: Membership, nowMs: number): MapPartition {
  const primary = choosePrimary(partition, membership, nowMs);
  return primary === NO_MEMBER ? withoutPrimary(partition) : primaryEpoch(partition, membership, primary);
}

/**
 * Returns the partition without a primary. The in-sync and eligible sets are retained, because a member that returns
 * without having restarted still has all the data.
 */
function withoutPrimary(partition: MapPartition): MapPartition {
  return partition.primary === NO_MEMBER ? partition : { ...partition, primary: NO_MEMBER };
}

/**
 * Returns the partition in a new epoch with `primary` as its primary, which must be in sync or eligible. Members that
 * are down, and the `ousted` member, move from the in-sync set to the eligible set. `settle` clears the eligible set
 * afterwards if at least `min` members remain in sync.
 */
export function primaryEpoch(
  partition: MapPartition,
  membership: Membership,
  primary: number,
  ousted: number = NO_MEMBER,
): MapPartition {
  const others = partition.isr.filter((slot) => slot !== primary && slot !== ousted && isAlive(membership, slot));
  const isr = [primary, ...others];
  const eligible = electorateOf(partition).filter((slot) => !isr.includes(slot));
  return { ...partition, epoch: partition.epoch + 1, primary, isr, eligible };
}

/**
 * Returns the slot of the best candidate for primary, or NO_MEMBER if there is none (R14). In-sync replicas are
 * preferred to eligible ones, then the placement order decides, then the longest uptime. Members that are leaving, set
 * aside or flapping come last.
 */
export function choosePrimary(partition: MapPartition, membership: Membership, nowMs: number): number {
  let best: readonly number[] | null = null;
  let chosen = NO_MEMBER;
  for (const slot of electorateOf(partition)) {
    const member = memberIn(membership, slot);
    if (member === null || member.health === 'down' || member.role !== 'data') continue;
    const rank = rankOf(member, severityOf(membership, slot), partition, nowMs);
    if (best !== null && compareRanks(rank, best) >= 0) continue;
    best = rank;
    chosen = slot;
  }
  return chosen;
}

/** Returns the member's rank as a candidate for primary. Ranks are compared lexicographically, and lower is better. */
function rankOf(member: MapMember, severity: number, partition: MapPartition, nowMs: number): readonly number[] {
  const place = partition.target.indexOf(member.slot);
  return [
    member.health === 'leaving' || member.drainTo !== null ? 1 : 0,
    severity,
    isFlapping(member, nowMs) ? 1 : 0,
    partition.isr.includes(member.slot) ? 0 : 1,
    place === -1 ? partition.target.length : place,
    member.joinedAt,
    member.slot,
  ];
}
