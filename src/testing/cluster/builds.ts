/** Decides which release a simulated machine starts, and with which `--hold-version`. */
import type { OwnOptions } from '../../cluster/failure-detector.ts';
import { PROTOCOL_VERSION_OLDEST } from '../../protocol/limits.ts';
import type { ClusterSettings } from './swarm.ts';

export type Build = Pick<OwnOptions, 'protocolVersion' | 'holdVersion'>;

/**
 * The ways in which an upgraded cluster holds its first version (H36). With `one`, only the first machine has the hold,
 * and otherwise all have it. With `bootstrap`, no machine ever runs the old release. With `rollback`, the initial
 * members return to the old release at every second restart.
 */
export type HoldKind = 'one' | 'all' | 'bootstrap' | 'rollback';

/** Returns the build for the start number `starts` of the machine with the given index. */
export function buildOf(settings: ClusterSettings, index: number, starts: number): Build {
  const { isUpgraded, upgradedFrom = PROTOCOL_VERSION_OLDEST, hold, nodes, clusterMap } = settings;
  const { protocolVersion } = clusterMap.own;
  if (!isUpgraded) return { protocolVersion };
  const isOld = hold === 'rollback' ? starts % 2 === 1 : starts === 1 && hold !== 'bootstrap';
  if (isOld && index < nodes) return { protocolVersion: upgradedFrom };
  const isHeld = hold === 'one' ? index === 0 : hold !== undefined;
  return { protocolVersion, ...(isHeld && { holdVersion: upgradedFrom }) };
}
