/** Decides which release a simulated machine starts, and with which `--hold-version`. */
import type { OwnOptions } from '../../cluster/failure-detector.ts';
import { PROTOCOL_VERSION } from '../../protocol/limits.ts';
import type { ClusterSettings } from './swarm.ts';

export type Build = Pick<OwnOptions, 'protocolVersion' | 'holdVersion'>;

/** The version that the current code announces when it pretends to be the next release. */
export const NEXT_VERSION: number = PROTOCOL_VERSION + 1;

export const CURRENT_BUILD: Build = { protocolVersion: PROTOCOL_VERSION };
export const NEXT_BUILD: Build = { protocolVersion: NEXT_VERSION };
/** The next release, which holds the cluster at the current version. */
export const HELD_BUILD: Build = { ...NEXT_BUILD, holdVersion: PROTOCOL_VERSION };

/**
 * The ways in which an upgraded cluster holds its first version (H36). With `one`, only the first machine has the hold,
 * and otherwise all have it. With `bootstrap`, no machine ever runs the current release. With `rollback`, the initial
 * members return to the current release at every second restart.
 */
export type HoldKind = 'one' | 'all' | 'bootstrap' | 'rollback';

/** Returns the build for the start number `starts` of the machine with the given index. */
export function buildOf(
  { isUpgraded, hold, nodes, clusterMap }: ClusterSettings,
  index: number,
  starts: number,
): Build {
  if (!isUpgraded) return { protocolVersion: clusterMap.own.protocolVersion };
  const isCurrent = hold === 'rollback' ? starts % 2 === 1 : starts === 1 && hold !== 'bootstrap';
  if (isCurrent && index < nodes) return CURRENT_BUILD;
  const isHeld = hold === 'one' ? index === 0 : hold !== undefined;
  return isHeld ? HELD_BUILD : NEXT_BUILD;
}
