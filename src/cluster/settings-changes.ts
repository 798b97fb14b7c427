/**
 * Applies the commands that change cluster-wide settings: the cluster version and the options that an operator can set.
 */

import { type Applied, type ClusterMap, DEFAULT_PRIMARIES, type MapMember, type MapSettings } from './cluster-map.ts';
import { MapDraft } from './cluster-map-draft.ts';
import type { SettingsCommand, UpgradeCommand } from './commands.ts';
import { dataMembers, wantedMin } from './electorate.ts';
import { canBeLeftOut } from './upgrade.ts';
import { HEALING_VERSION, SETTINGS_VERSION, ZONED_UPGRADE_VERSION } from './versions.ts';
import { addsSecondZone } from './zones.ts';

/**
 * Raises the cluster version. The command must list the current incarnation of every member that it does not explicitly
 * skip, because a node that joined after the proposal may run an older version.
 */
export function upgrade(clusterMap: ClusterMap, command: UpgradeCommand): Applied {
  const { clusterVersion } = command;
  const { settings } = clusterMap;
  if (clusterVersion <= settings.clusterVersion) return { clusterMap, refused: null };
  const versions = new Map(command.members.map((member) => [member.incarnation, member.protocolVersion]));
  const isLeftOut = (member: MapMember): boolean =>
    (command.without ?? []).includes(member.incarnation) && canBeLeftOut(clusterMap, member);
  const older = clusterMap.members.find(
    (member) => member !== null && (versions.get(member.incarnation) ?? 0) < clusterVersion && !isLeftOut(member),
  );
  if (older)
    return { clusterMap, refused: `${older.address} is not known to support protocol version ${clusterVersion}` };
  const draft = new MapDraft(clusterMap);
  const withVersion = (member: MapMember): MapMember => {
    return { ...member, protocolVersion: versions.get(member.incarnation) ?? member.protocolVersion };
  };
  for (const [slot, member] of clusterMap.members.entries()) draft.members[slot] = member && withVersion(member);
  draft.settings = { ...settings, clusterVersion };
  if (settings.clusterVersion < SETTINGS_VERSION) {
    const min = wantedMin(clusterMap);
    draft.settings = { ...draft.settings, min: command.min, onLoss: command.onLoss };
    draft.changePartitions((partition) => ({ ...partition, min }));
  }
  if (settings.clusterVersion < HEALING_VERSION && clusterVersion >= HEALING_VERSION) {
    // An upgrade copies data only to give a partition a second zone. Otherwise, the placement changes only if every
    // member already hosts every partition.
    const keepAll = dataMembers(clusterMap).length <= settings.replicas;
    const primaries = keepAll ? DEFAULT_PRIMARIES : settings.primaries;
    draft.settings = { ...draft.settings, primaries };
    if (keepAll || (clusterVersion >= ZONED_UPGRADE_VERSION && lacksSecondZone(clusterMap)))
      draft.unplacedSince = draft.version;
  }
  return { clusterMap: draft.finish(), refused: null };
}

/** Returns true if a partition has all of its replicas in one zone, although another zone could hold one of them. */
function lacksSecondZone(clusterMap: ClusterMap): boolean {
  const members = dataMembers(clusterMap);
  return clusterMap.partitions.some(
    ({ target }) => target.length > 1 && members.some(({ slot }) => addsSecondZone(clusterMap, target, slot)),
  );
}

export function changeSettings(
  clusterMap: ClusterMap,
  {
    min,
    onLoss,
    primaries,
    replaceAfterMs = null,
    replicas = null,
    countsDowntime,
    eviction,
    slowNodes,
    usesRelay,
    storeMergeMs = clusterMap.settings.storeMergeMs,
  }: SettingsCommand,
): Applied {
  const { settings } = clusterMap;
  const { countsDowntime: countedDowntime, storeMergeMs: previousMergeMs, ...others } = settings;
  const next: MapSettings = {
    ...others,
    ...((countsDowntime ?? countedDowntime) ? { countsDowntime: true } : {}),
    ...(eviction === undefined ? {} : { eviction }),
    ...(storeMergeMs ? { storeMergeMs } : {}),
    ...(slowNodes && { slowNodes }),
    ...(usesRelay && { usesRelay }),
    replicas: replicas ?? settings.replicas,
    min: min ?? settings.min,
    onLoss: onLoss ?? settings.onLoss,
    primaries: primaries ?? settings.primaries,
    replaceAfterMs: replaceAfterMs ?? settings.replaceAfterMs,
  };
  if (min !== null && min > next.replicas) {
    return { clusterMap, refused: `min must not exceed replicas (${next.replicas}), got ${min}` };
  }
  if (next.replicas < Math.min(next.min, settings.replicas)) {
    return {
      clusterMap,
      refused: `replicas must be at least min (${next.min}), got ${replicas}; lower min first`,
    };
  }
  const isMoving = next.primaries !== settings.primaries || next.replicas !== settings.replicas;
  const isSame =
    next.min === settings.min && next.onLoss === settings.onLoss && next.eviction === settings.eviction && !isMoving;
  const hasSameFlags =
    next.countsDowntime === countedDowntime &&
    next.storeMergeMs === previousMergeMs &&
    next.usesRelay === settings.usesRelay &&
    next.slowNodes === settings.slowNodes;
  if (isSame && hasSameFlags && next.replaceAfterMs === settings.replaceAfterMs) return { clusterMap, refused: null };
  const draft = new MapDraft(clusterMap);
  if (isMoving) draft.unplacedSince = draft.version;
  draft.settings = next;
  return { clusterMap: draft.finish(), refused: null };
}
