/**
 * When the cluster may go over to a newer protocol version: as soon as every member has told
 * in its present incarnation that it speaks it. So a cluster is upgraded node by node, and while one is older it can go back.
 * A member that is down is waited for as long as `replace-after`, or while it holds the last replica of a partition (H19).
 */
import { smallestOf } from '../base/arrays.ts';
import { HEALING_VERSION } from '../base/versions.ts';
import type { Absentee } from './absence.ts';
import type { ClusterMap, MapMember } from './cluster-map.ts';
import type { UpgradeCommand } from './commands.ts';
import { electorateOf, isAlive } from './electorate.ts';
import { REPLACE_AFTER_MS } from './healing.ts';
import type { Observation } from './silence.ts';

/** What a node of version 1 takes for `--min` where nobody gives one; capped by the copies there are. */
const USUAL_MIN = 2;

export function upgradeOf(
  clusterMap: ClusterMap,
  observation: Observation,
  absentees: readonly Absentee[] = [],
): UpgradeCommand[] {
  const { settings } = clusterMap;
  const { own } = observation;
  if (own.protocolVersion <= settings.clusterVersion) return [];
  const without = lostOlder(clusterMap, observation, absentees);
  const members = clusterMap.members.flatMap((member) => {
    return member === null || without.includes(member.incarnation)
      ? []
      : [{ ...nameOf(member), protocolVersion: versionOf(member, observation) }];
  });
  const clusterVersion = smallestOf(members.map(({ protocolVersion }) => protocolVersion));
  if (clusterVersion <= settings.clusterVersion) return [];
  const isUsual = own.min === null && settings.min === Math.min(USUAL_MIN, settings.replicas);
  const command: UpgradeCommand = {
    kind: 'upgrade',
    clusterVersion,
    members,
    min: isUsual ? 0 : settings.min,
    onLoss: own.onLoss ?? 'auto',
  };
  if (without.length === 0) return [command];
  return clusterVersion < HEALING_VERSION ? [] : [{ ...command, without }];
}

/** Incarnations that hold up the upgrade, and are not waited for any more. */
function lostOlder(clusterMap: ClusterMap, observation: Observation, absentees: readonly Absentee[]): string[] {
  const { replaceAfterMs, clusterVersion } = clusterMap.settings;
  const waitMs = replaceAfterMs || observation.own.replaceAfterMs || REPLACE_AFTER_MS;
  return absentees
    .filter(({ member, missedMs }) => missedMs >= waitMs && versionOf(member, observation) <= clusterVersion)
    .flatMap(({ member }) => (canBeLeftOut(clusterMap, member) ? [member.incarnation] : []));
}

/** An older node that is left out can only come back restarted, and empty: so live members must have all that it has. */
export function canBeLeftOut(clusterMap: ClusterMap, { slot, health }: MapMember): boolean {
  const isNeeded = (holders: readonly number[]): boolean =>
    holders.includes(slot) && !holders.some((one) => isAlive(clusterMap, one));
  return health === 'down' && !clusterMap.partitions.map(electorateOf).some(isNeeded);
}

/** 0: this incarnation has not told yet. */
export function versionOf(member: MapMember, { self, own, members }: Observation): number {
  if (member.slot === self) return own.protocolVersion;
  const heard = members[member.slot] ?? null;
  return heard?.incarnation === member.incarnation ? heard.protocolVersion : 0;
}

function nameOf({ slot, incarnation }: MapMember): Pick<MapMember, 'slot' | 'incarnation'> {
  return { slot, incarnation };
}
