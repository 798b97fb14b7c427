/**
 * Applies the commands that change a partition. Each command is conditional on the partition version that its proposer
 * saw (R1). The handlers return the updated partition, or a string with the reason for the rejection.
 */

import { epochAtClock } from './clock-epochs.ts';
import { type ClusterMap, type MapMember, type MapPartition, NO_MEMBER } from './cluster-map.ts';
import type { MapDraft } from './cluster-map-draft.ts';
import type {
  HandOverCommand,
  InSyncCommand,
  PartitionCommand,
  PlaceCommand,
  RetargetCommand,
  ReviveCommand,
} from './commands.ts';
import { primaryEpoch } from './election.ts';
import { electorateOf, isUpDataMember, memberIn, minOf, wantedMin } from './electorate.ts';
import { RAISED_EPOCHS_VERSION } from './versions.ts';

export type Changed = MapPartition | string;

export function changePartition(clusterMap: ClusterMap, partition: MapPartition, command: PartitionCommand): Changed {
  switch (command.kind) {
    case 'shrink':
      return shrink(clusterMap, partition, command);
    case 'expand':
      return expand(clusterMap, partition, command);
    case 'hand-over':
      return handOver(clusterMap, partition, command);
    case 'retarget':
      return retarget(clusterMap, partition, command);
    case 'revive':
      return revive(clusterMap, partition, command);
    case 'touch':
      return partition;
  }
}

/**
 * Returns an error message unless `by` is the partition's primary and `epoch` is its current epoch. Otherwise returns
 * null.
 */
function rejectIfNotPrimary(partition: MapPartition, by: number, epoch: number): string | null {
  if (by === NO_MEMBER || by !== partition.primary) return 'only the current primary may propose this';
  if (epoch !== partition.epoch) return `stale epoch; the current epoch is ${partition.epoch}`;
  return null;
}

/**
 * Removes replicas from the in-sync set at the primary's request. The set cannot shrink below `min`; in that case the
 * commander looks for a better primary instead (R18).
 */
function shrink(clusterMap: ClusterMap, partition: MapPartition, command: InSyncCommand): Changed {
  const rejection = rejectIfNotPrimary(partition, command.by, command.epoch);
  if (rejection !== null) return rejection;
  const gone = command.members.map((member) => member.slot);
  if (gone.includes(partition.primary)) return 'a primary cannot remove itself from the in-sync set';
  if (!gone.every((slot) => partition.isr.includes(slot))) return 'the command lists members that are not in sync';
  const isr = partition.isr.filter((slot) => !gone.includes(slot));
  const min = minOf(clusterMap, partition);
  if (isr.length < min) return `fewer than ${min} in-sync members would remain`;
  return { ...partition, isr };
}

/**
 * Adds replicas that have caught up to the in-sync set, unless they have restarted since the primary observed their
 * progress (R19).
 */
function expand(clusterMap: ClusterMap, partition: MapPartition, command: InSyncCommand): Changed {
  const rejection = rejectIfNotPrimary(partition, command.by, command.epoch);
  if (rejection !== null) return rejection;
  for (const { slot, incarnation } of command.members) {
    const member = memberIn(clusterMap, slot);
    if (member === null) return `no member has slot ${slot}`;
    const objection = reasonNotToAdd(member, incarnation, partition);
    if (objection !== null) return `${member.address} ${objection}`;
  }
  const coming = command.members.map((member) => member.slot).filter((slot) => !partition.isr.includes(slot));
  const isr = [...partition.isr, ...new Set(coming)];
  return { ...partition, isr, eligible: partition.eligible.filter((slot) => !isr.includes(slot)) };
}

function reasonNotToAdd(member: MapMember, incarnation: string, partition: MapPartition): string | null {
  if (member.incarnation !== incarnation) return 'has restarted in the meantime';
  if (member.health !== 'up') return `is ${member.health}`;
  if (member.role !== 'data') return 'is a witness';
  const isWanted = partition.target.includes(member.slot) || electorateOf(partition).includes(member.slot);
  return isWanted ? null : 'is not assigned to the partition';
}

/**
 * Changes the primary of a partition. The current primary can hand over to an in-sync replica (R17). The commander can
 * replace a primary that is cut off from its backups with any in-sync or eligible replica that is up (R18). In that
 * case the previous primary leaves the in-sync set, so that the new primary does not wait for it.
 */
function handOver(clusterMap: ClusterMap, partition: MapPartition, command: HandOverCommand): Changed {
  const { by, to, epoch } = command;
  if (by === NO_MEMBER) {
    if (epoch !== partition.epoch) return `stale epoch; the current epoch is ${partition.epoch}`;
    if (!electorateOf(partition).includes(to)) return 'the new primary must hold all committed entries';
    if (!isUpDataMember(clusterMap, to)) return 'the new primary must be up';
    return primaryEpoch(partition, clusterMap, to, to === partition.primary ? NO_MEMBER : partition.primary);
  }
  const rejection = rejectIfNotPrimary(partition, by, epoch);
  if (rejection !== null) return rejection;
  if (!partition.isr.includes(to)) return 'the new primary must be in sync';
  if (to !== by && !isUpDataMember(clusterMap, to)) return 'the new primary must be up';
  return primaryEpoch(partition, clusterMap, to);
}

/** Assigns the partition to different members. The current replicas remain until the new ones have caught up (R20). */
function retarget(
  clusterMap: ClusterMap,
  partition: MapPartition,
  { target }: Pick<RetargetCommand, 'target'>,
): Changed {
  if (new Set(target).size !== target.length) return 'the assignment lists a member twice';
  if (!target.every((slot) => memberIn(clusterMap, slot)?.role === 'data'))
    return 'the assignment lists a slot that has no data member';
  if (target.length < wantedMin(clusterMap))
    return `a partition must be assigned to at least ${wantedMin(clusterMap)} members`;
  return { ...partition, target: [...target] };
}

/**
 * Applies new replica assignments to many partitions after a change of members or settings. Returns null on success, or
 * the reason for the rejection, in which case the draft is unchanged.
 */
export function place(draft: MapDraft, { since, targets }: PlaceCommand): string | null {
  const { before } = draft;
  if (since === 0 || since !== before.unplacedSince)
    return 'the members or settings changed after the placement was computed';
  const wanted = new Map(targets.map((one) => [one.partition, one]));
  let isFullyApplied = true;
  draft.changePartitions((partition, index) => {
    const one = wanted.get(index);
    if (one === undefined) return partition;
    const changed = one.version === partition.version ? retarget(before, partition, one) : 'another version';
    if (typeof changed !== 'string') return changed;
    isFullyApplied = false;
    return partition;
  });
  if (isFullyApplied) draft.unplacedSince = 0;
  return null;
}

/**
 * Restarts a lost partition without data in a new epoch. No lock is granted until all previous leases have expired
 * (R9).
 */
function revive(clusterMap: ClusterMap, partition: MapPartition, command: ReviveCommand): Changed {
  if (partition.lost === null) return 'the partition is not lost';
  if (clusterMap.store !== undefined && clusterMap.settings.onLoss !== 'empty')
    return 'the partition must be loaded from the store';
  const primary = [...partition.target, ...clusterMap.members.keys()].find((slot) => isUpDataMember(clusterMap, slot));
  if (primary === undefined) return 'no data member is up';
  // The cluster map may have been restored from a backup, in which case higher epochs than it records were already used
  // (L2).
  const usedEpoch =
    clusterMap.settings.clusterVersion < RAISED_EPOCHS_VERSION ? 0 : epochAtClock(clusterMap, command.nowMs);
  return restarted(clusterMap, { ...partition, epoch: Math.max(partition.epoch, usedEpoch) }, primary, command.nowMs);
}

export function restarted(
  clusterMap: ClusterMap,
  partition: MapPartition,
  primary: number,
  nowMs: number,
): MapPartition {
  const locksFromMs = nowMs + clusterMap.settings.maxLeaseMs;
  const epoch = partition.epoch + 1;
  return { ...partition, epoch, firstEpoch: epoch, primary, isr: [primary], eligible: [], lost: null, locksFromMs };
}
