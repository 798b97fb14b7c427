/**
 * Converts the cluster map and the control plane status into the JSON documents that operators see, with member
 * addresses instead of slots.
 */

import { smallestOf } from '../../base/arrays.ts';
import { encodeStoreMerge } from '../../base/merge-delay.ts';
import { needFor } from '../../cluster/aside.ts';
import { type ClusterMap, type MapMember, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import {
  allMembers,
  canLose,
  dataMembers,
  hasTooFewInSync,
  isUpDataMember,
  learnersOf,
  lossPolicyOf,
  memberAt,
  memberIn,
  minOf,
  wantedMin,
} from '../../cluster/electorate.ts';
import { replaceAfterOf } from '../../cluster/healing.ts';
import { regularsOf } from '../../cluster/stand-ins.ts';
import { holdsOf } from '../../cluster/upgrade.ts';
import { usage } from '../../errors.ts';
import type {
  ClusterSummary,
  MemberFacts,
  NodeInCluster,
  PartitionFacts,
  PartitionState,
} from '../../protocol/cluster-facts.ts';
import type { ControlStatus } from '../control/host.ts';

const MS_PER_SECOND = 1000;

export function nodeInCluster(address: string, control: ControlStatus, protocolVersion: number): NodeInCluster {
  const { state, waitsFor, role, term, lastIndex, lastTerm, commit, leader, bookVersion, directory } = control;
  return {
    address,
    state,
    waitsFor,
    role,
    term,
    lastIndex,
    lastTerm,
    commit,
    commander: leader,
    bookVersion,
    directory,
    protocolVersion,
  };
}

export function clusterSummary(clusterMap: ClusterMap, { voters }: ControlStatus): ClusterSummary {
  const { settings, version, partitions } = clusterMap;
  const members = allMembers(clusterMap);
  const states = partitions.map((partition) => stateOf(clusterMap, partition));
  const inState = (state: PartitionState): number => states.filter((one) => one === state).length;
  const inHealth = (health: MapMember['health']): number => members.filter((one) => one.health === health).length;
  const sick = members.flatMap(({ slot, address, health, aside, warning }) => {
    const sickness = aside ?? warning;
    if (sickness === undefined || (health === 'down' && sickness.reason !== 'flapping')) return [];
    const inSync = partitions.filter(({ isr }) => isr.includes(slot));
    const [neededFor] = aside ? inSync.flatMap((partition) => needFor(clusterMap, partition, slot) ?? []) : [];
    return [
      {
        address,
        ...sickness,
        isAside: aside !== undefined,
        isInSync: inSync.length > 0,
        ...(neededFor && { neededFor }),
      },
    ];
  });
  const holds = holdsOf(clusterMap);
  return {
    id: settings.clusterId,
    name: settings.clusterName,
    foundedAtMs: settings.foundedAtSeconds * MS_PER_SECOND,
    bookVersion: version,
    voters,
    members: {
      total: members.length,
      up: inHealth('up'),
      down: inHealth('down'),
      leaving: inHealth('leaving'),
      witnesses: members.filter(({ role }) => role === 'witness').length,
    },
    partitions: {
      total: partitions.length,
      ok: inState('ok'),
      incomplete: inState('incomplete'),
      belowMin: inState('below-min'),
      withoutPrimary: inState('no-primary'),
      lost: inState('lost'),
      copying: partitions
        .filter(({ primary }) => primary !== NO_MEMBER)
        .reduce((sum, partition) => sum + learnersOf(clusterMap, partition).length, 0),
    },
    settings: {
      replicas: settings.replicas,
      min: wantedMin(clusterMap),
      maxLeaseMs: settings.maxLeaseMs,
      onLoss: lossPolicyOf(clusterMap),
      primaries: settings.primaries,
      replaceAfterMs: replaceAfterOf(clusterMap),
      ttlDowntime: settings.countsDowntime ? 'count' : 'pause',
      eviction: settings.eviction ?? 'none',
      storeMergeMs: encodeStoreMerge(settings.storeMergeMs ?? 0),
      ...(settings.storeMergeMs === 'size' && { mergesBySize: true }),
      slowNodes: settings.slowNodes ?? 'warn',
      asked: [
        ...(settings.min === 0 ? [] : ['min']),
        ...(settings.onLoss === 'auto' ? [] : ['on-loss']),
        ...(settings.replaceAfterMs === 0 ? [] : ['replace-after']),
      ],
    },
    clusterVersion: settings.clusterVersion,
    ...(holds.length > 0 && { holds }),
    canLose: canLose(clusterMap),
    goesOnWithout: goesOnWithout(clusterMap, voters),
    criticalZones: criticalZones(members, voters),
    ...(sick.length > 0 && { sick }),
  };
}

/** Returns the zones whose failure would cost the cluster its Raft majority (H15). */
function criticalZones(members: readonly MapMember[], voters: readonly string[]): string[] {
  const zones = [...new Set(members.map(({ zone }) => zone))].filter((zone) => zone !== '');
  const votesIn = (zone: string): number =>
    members.filter((one) => one.zone === zone && voters.includes(one.address)).length;
  return zones.length < 2 ? [] : zones.filter((zone) => votesIn(zone) * 2 >= voters.length);
}

/**
 * Returns how many members can fail while the cluster stays available, that is, while Raft retains a majority and every
 * partition has enough in-sync replicas to commit. A member that is set aside only for being late would rejoin (H29).
 */
function goesOnWithout(clusterMap: ClusterMap, voters: readonly string[]): number {
  const isUp = (address: string): boolean =>
    allMembers(clusterMap).some(
      (one) => one.address === address && one.health === 'up' && one.aside?.reason !== 'disk',
    );
  const isLate = (slot: number): boolean =>
    ['latency', 'leases'].includes(clusterMap.members[slot]?.aside?.reason ?? '');
  const spareVotes = voters.filter(isUp).length - (Math.floor(voters.length / 2) + 1);
  const spares = clusterMap.partitions.map((partition) => {
    if (partition.primary === NO_MEMBER) return 0;
    const countUp = (slots: readonly number[]): number =>
      slots.filter((slot) => isUpDataMember(clusterMap, slot)).length;
    const { isr, target } = partition;
    const late = target.filter((slot) => !isr.includes(slot) && isLate(slot));
    return countUp(isr) - Math.max(1, minOf(clusterMap, partition) - countUp(late));
  });
  return Math.max(0, smallestOf(new Set(spares), spareVotes));
}

export function stateOf(clusterMap: ClusterMap, partition: MapPartition): PartitionState {
  if (partition.lost !== null) return 'lost';
  if (partition.primary === NO_MEMBER) return 'no-primary';
  if (hasTooFewInSync(clusterMap, partition)) return 'below-min';
  const wanted = Math.min(clusterMap.settings.replicas, dataMembers(clusterMap).length);
  return partition.isr.length < wanted ? 'incomplete' : 'ok';
}

export function memberFacts(clusterMap: ClusterMap, { voters, leader }: ControlStatus): MemberFacts[] {
  const learners = clusterMap.partitions.map((partition) => learnersOf(clusterMap, partition));
  return allMembers(clusterMap)
    .sort((one, other) => one.joinedAt - other.joinedAt || one.slot - other.slot)
    .map(({ slot, address, zone, role, health, incarnation, joinedAt, drainTo, aside }) => ({
      slot,
      address,
      zone,
      role,
      health,
      incarnation,
      isCommander: address === leader,
      isVoter: voters.includes(address),
      primaries: clusterMap.partitions.filter(({ primary }) => primary === slot).length,
      replicas: clusterMap.partitions.filter(({ isr }) => isr.includes(slot)).length,
      learning: learners.filter((slots) => slots.includes(slot)).length,
      joinedAt,
      ...(aside && { asideFor: aside.reason }),
      leavesWith: drainTo === null ? null : clusterMap.partitions.filter((one) => isReplicaOf(one, slot)).length,
    }));
}

export function isReplicaOf({ isr, eligible, target }: MapPartition, slot: number): boolean {
  return isr.includes(slot) || eligible.includes(slot) || target.includes(slot);
}

/**
 * Returns the slot of the member at `address`.
 * @throws KeyvalError KV_USAGE if there is no such member.
 */
export function slotAt(clusterMap: ClusterMap, address: string): number {
  const member = memberAt(clusterMap, address);
  if (member !== null) return member.slot;
  const known = allMembers(clusterMap).map((one) => one.address);
  throw usage(`${address} is not a member of the cluster; the members are ${known.join(', ')}`);
}

export function partitionFacts(clusterMap: ClusterMap, partition: number): PartitionFacts {
  const entry = clusterMap.partitions[partition] as MapPartition;
  const addresses = (slots: readonly number[]): string[] => slots.map((slot) => addressOf(clusterMap, slot));
  const { version, epoch, primary, isr, eligible, lost } = entry;
  return {
    partition,
    state: stateOf(clusterMap, entry),
    version,
    epoch,
    primary: primary === NO_MEMBER ? null : addressOf(clusterMap, primary),
    inSync: addresses(isr),
    eligible: addresses(eligible),
    target: addresses(regularsOf(clusterMap, entry)),
    lost: lost === null ? null : { sinceMs: lost.sinceMs, keepers: lost.keepers },
  };
}

export function addressOf(clusterMap: ClusterMap, slot: number): string {
  return memberIn(clusterMap, slot)?.address ?? `slot ${slot} (unused)`;
}
