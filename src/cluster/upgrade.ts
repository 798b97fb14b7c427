/**
 * Decides when to raise the cluster version, which happens as soon as the current incarnation of every member has
 * advertised a newer protocol version. A cluster can therefore be upgraded node by node, and rolled back as long as one
 * node runs the old version or holds it (H36).
 *
 * The upgrade waits for a member that is down until `replace-after` has passed, and for as long as that member holds
 * the last replica of a partition (H19).
 */
import { smallestOf } from '../base/arrays.ts';
import { holdAdvice, holdOf, type VersionHold } from '../base/version-hold.ts';
import type { Absentee } from './absence.ts';
import type { ClusterMap, MapMember } from './cluster-map.ts';
import type { UpgradeCommand } from './commands.ts';
import { allMembers, electorateOf, isAlive } from './electorate.ts';
import type { Observation, OwnOptions } from './failure-detector.ts';
import { REPLACE_AFTER_MS } from './healing.ts';

/** The default of `--min` on version 1 nodes, before it is capped at the replication factor. */
const DEFAULT_MIN = 2;

export function upgradeOf(
  clusterMap: ClusterMap,
  observation: Observation,
  absentees: readonly Absentee[] = [],
): UpgradeCommand[] {
  const { settings } = clusterMap;
  const { own } = observation;
  if (own.protocolVersion <= settings.clusterVersion) return [];
  const without = skippedIncarnations(clusterMap, observation, absentees);
  const members = clusterMap.members.flatMap((member) => {
    return member === null || without.includes(member.incarnation)
      ? []
      : [{ ...nameOf(member), protocolVersion: versionOf(member, observation) }];
  });
  const holds = holdsOf(clusterMap).map(({ version }) => version);
  const clusterVersion = smallestOf(
    [...members.map(({ protocolVersion }) => protocolVersion), ...holds],
    own.holdVersion,
  );
  if (clusterVersion <= settings.clusterVersion) return [];
  return [{ ...upgradeTo(clusterVersion, members, clusterMap, own), ...(without.length > 0 && { without }) }];
}

/** Returns an `upgrade` command. The reducer uses its `min` and `onLoss` only for a map of version 1, which lacks them. */
export function upgradeTo(
  clusterVersion: number,
  members: UpgradeCommand['members'],
  { settings }: ClusterMap,
  own: OwnOptions,
): UpgradeCommand {
  const isDefault = own.min === null && settings.min === Math.min(DEFAULT_MIN, settings.replicas);
  return { kind: 'upgrade', clusterVersion, members, min: isDefault ? 0 : settings.min, onLoss: own.onLoss ?? 'auto' };
}

/** Returns the members that were started with `--hold-version`, including those that are down. */
export function holdsOf(clusterMap: ClusterMap): VersionHold[] {
  return allMembers(clusterMap)
    .map(({ address, incarnation }) => ({ address, version: holdOf(incarnation) }))
    .filter(({ version }) => Number.isFinite(version));
}

/** Returns a clause that names the holds that block a feature of the version `needed`, or '' if there are none. */
export function blockingHolds(clusterMap: ClusterMap | null, needed: number): string {
  const isBlocked = clusterMap !== null && clusterMap.settings.clusterVersion < needed;
  return isBlocked ? holdAdvice(holdsOf(clusterMap), needed) : '';
}

/**
 * Returns the incarnations of the members that block the upgrade but have been down for so long that it proceeds
 * without them.
 */
function skippedIncarnations(
  clusterMap: ClusterMap,
  observation: Observation,
  absentees: readonly Absentee[],
): string[] {
  const { replaceAfterMs, clusterVersion } = clusterMap.settings;
  const waitMs = replaceAfterMs || observation.own.replaceAfterMs || REPLACE_AFTER_MS;
  return absentees
    .filter(({ member, missedMs }) => missedMs >= waitMs && versionOf(member, observation) <= clusterVersion)
    .flatMap(({ member }) => (canBeLeftOut(clusterMap, member) ? [member.incarnation] : []));
}

/**
 * Returns true if an upgrade can proceed without this member. A skipped node can only return by restarting, which
 * empties it, so it must be down and live members must hold all its partitions.
 */
export function canBeLeftOut(clusterMap: ClusterMap, { slot, health }: MapMember): boolean {
  const isNeeded = (holders: readonly number[]): boolean =>
    holders.includes(slot) && !holders.some((one) => isAlive(clusterMap, one));
  return health === 'down' && !clusterMap.partitions.map(electorateOf).some(isNeeded);
}

/**
 * Returns the protocol version that the member's current incarnation has advertised, or 0 if it has not done so yet.
 */
export function versionOf(member: MapMember, { self, own, members }: Observation): number {
  if (member.slot === self) return own.protocolVersion;
  const heard = members[member.slot] ?? null;
  return heard?.incarnation === member.incarnation ? heard.protocolVersion : 0;
}

function nameOf({ slot, incarnation }: MapMember): Pick<MapMember, 'slot' | 'incarnation'> {
  return { slot, incarnation };
}
