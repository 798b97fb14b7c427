/**
 * Adapts the replica placement of cluster versions 1 and 2 (placement.ts) to the cluster map. Members are hashed by
 * address, and the result is translated to slots.
 */
import type { MapPartition } from './cluster-map.ts';
import { dataMembers, type Membership } from './electorate.ts';
import { place } from './placement.ts';

/**
 * Returns the slots assigned to each partition, with the preferred primary first. The lists are empty if there are no
 * data members.
 */
export function placeTargets(roll: Membership): readonly (readonly number[])[] {
  const keepers = dataMembers(roll);
  const { partitions, replicas } = roll.settings;
  if (keepers.length === 0) return new Array<readonly number[]>(partitions).fill([]);
  const slots = new Map(keepers.map((member) => [member.address, member.slot]));
  const placement = place(
    keepers.map((member) => member.address),
    partitions,
    Math.min(replicas, keepers.length),
  );
  const bySorted = placement.members.map((address) => slots.get(address) as number);
  return placement.replicas.map((kept) => kept.map((member) => bySorted[member] as number));
}

export function withTarget(partition: MapPartition, target: readonly number[]): MapPartition {
  const isSame = target.length === partition.target.length && target.every((slot, i) => slot === partition.target[i]);
  return isSame ? partition : { ...partition, target };
}
