/** Decides which release a simulated machine starts, and with which `--hold-version`. */
import type { OwnOptions } from '../../cluster/failure-detector.ts';
import { PROTOCOL_VERSION, PROTOCOL_VERSION_OLDEST } from '../../protocol/limits.ts';
import type { StoreOptions } from '../store/machine-store.ts';
import type { ClusterSettings } from './swarm.ts';

export type Build = Pick<OwnOptions, 'protocolVersion' | 'holdVersion'>;

/** The current code, which announces the version of the previous release and has that release's defaults. */
export const PREVIOUS_BUILD: Build = { protocolVersion: PROTOCOL_VERSION_OLDEST };
export const CURRENT_BUILD: Build = { protocolVersion: PROTOCOL_VERSION };
/** The current release, which holds the cluster at the previous version. */
export const HELD_BUILD: Build = { ...CURRENT_BUILD, holdVersion: PROTOCOL_VERSION_OLDEST };

/**
 * The ways in which an upgraded cluster holds its first version (H36). With `one`, only the first machine has the hold,
 * and otherwise all have it. With `bootstrap`, no machine ever runs the previous release. With `rollback`, the initial
 * members return to the previous release at every second restart.
 */
export type HoldKind = 'one' | 'all' | 'bootstrap' | 'rollback';

/** Returns the build for the start number `starts` of the machine with the given index. */
export function buildOf(
  { isUpgraded, hold, nodes, clusterMap }: ClusterSettings,
  index: number,
  starts: number,
): Build {
  if (!isUpgraded) return { protocolVersion: clusterMap.own.protocolVersion };
  const isPrevious = hold === 'rollback' ? starts % 2 === 1 : starts === 1 && hold !== 'bootstrap';
  if (isPrevious && index < nodes) return PREVIOUS_BUILD;
  const isHeld = hold === 'one' ? index === 0 : hold !== undefined;
  return isHeld ? HELD_BUILD : CURRENT_BUILD;
}

/** Returns what the store options mean to a build. The previous release defaults to no store, and to `behind`. */
export function storeOptionsOf(options: StoreOptions | null, { protocolVersion }: Build): StoreOptions | null {
  if (options === null || protocolVersion >= PROTOCOL_VERSION) return options;
  return options.isDefault ? null : { kind: options.kind, mode: options.hasDefaultMode ? 'behind' : options.mode };
}
