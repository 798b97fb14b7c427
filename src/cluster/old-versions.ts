/**
 * Handles a cluster that an earlier release left below the oldest supported protocol version (H38). Its stored map and
 * log are still replayed, but no node serves until one ordinary `upgrade` command has raised the version.
 */
import { holdOf } from '../base/version-hold.ts';
import { KeyvalError } from '../errors.ts';
import { PROTOCOL_VERSION_OLDEST } from '../protocol/limits.ts';
import type { ClusterMap } from './cluster-map.ts';
import type { UpgradeCommand } from './commands.ts';
import { allMembers } from './electorate.ts';
import type { OwnOptions } from './failure-detector.ts';
import { upgradeTo } from './upgrade.ts';

const STOPPED_PATH =
  'a cluster with a store can instead stop all nodes and then start this release, which cannot be rolled back';

export function isTooOld({ settings }: ClusterMap): boolean {
  return settings.clusterVersion < PROTOCOL_VERSION_OLDEST;
}

/**
 * Returns the command that raises the map to the oldest supported version. It lists every member as upgraded, even one
 * that is down or held the version, because an older process can no longer log in.
 */
export function raiseOf(clusterMap: ClusterMap, own: OwnOptions): UpgradeCommand {
  const protocolVersion = PROTOCOL_VERSION_OLDEST;
  const members = allMembers(clusterMap).map(({ slot, incarnation }) => ({ slot, incarnation, protocolVersion }));
  return upgradeTo(protocolVersion, members, clusterMap, own);
}

/** Returns the error with which a node exits because the node at `address` runs a release that is too old. */
export function oldReleaseError(address: string): KeyvalError {
  return new KeyvalError(
    'KV_VERSION',
    `${address} runs keyval 0.4.0 or older, which cannot form a cluster with this release; start this node with its ` +
      `previous release again, and upgrade all nodes to 0.5.0 first; ${STOPPED_PATH}`,
  );
}

/** Returns the error with which a node exits because a running node holds an unsupported version, or null if it does not. */
export function oldHoldError(address: string, incarnation: string): KeyvalError | null {
  const version = holdOf(incarnation);
  if (version >= PROTOCOL_VERSION_OLDEST) return null;
  return new KeyvalError(
    'KV_VERSION',
    `${address} runs with a hold of version ${version}, but this release needs ${PROTOCOL_VERSION_OLDEST}; start this ` +
      'node with 0.5.0 again, and finish that upgrade by restarting the nodes one at a time without ' +
      `KEYVAL_HOLD_VERSION or --hold-version; ${STOPPED_PATH}`,
  );
}
