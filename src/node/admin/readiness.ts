/**
 * Determines whether a node is ready (`/readyz`): it has joined the cluster, all replicas assigned to it are in sync,
 * and all partitions that it leads accept writes. A partition without a primary does not make the node unready,
 * because the node still serves the others. If no partition has a primary, no node is ready.
 */

import { type ClusterMap, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { dataMembers, lossPolicyOf } from '../../cluster/electorate.ts';
import { regularsOf } from '../../cluster/stand-ins.ts';
import { catchingUpText } from '../../protocol/error-texts.ts';
import { noPrimaryText, RESTART_LOST_COMMAND } from '../connection/rejections.ts';
import type { NodeContext } from '../context.ts';
import type { Durability } from '../durable/durability.ts';

/** The commander is considered missing after this long without contact, which is longer than an election takes. */
const NO_COMMANDER_MS = 3000;
/** The time after which a primary has completed, cancelled or withdrawn a hand-over, unless something has failed. */
const HAND_OVER_MS_MAX = 3000;

/**
 * Returns true if this node is handing over or taking over the primary role of `partition` as planned. Requests then
 * wait and do not fail. It returns false during a failover, and for a hand-over that is stuck.
 */
export function isInHandOver({ handOverBeganMs, primaries, elected, nowMs }: NodeContext, partition: number): boolean {
  const isWaiting = primaries[partition]?.starting ?? elected.has(partition);
  return isWaiting && nowMs - (handOverBeganMs.get(partition) ?? -Infinity) < HAND_OVER_MS_MAX;
}

/**
 * Returns true if this node has had no contact with a commander for longer than an election takes. Its cluster map
 * cannot change then.
 */
function isWithoutCommander({ control, nowMs }: NodeContext): boolean {
  return nowMs - control.commanderHeardMs > NO_COMMANDER_MS;
}

/**
 * Returns true if writes to `partition` wait for an unreachable backup, which only a commander could remove from the
 * in-sync set.
 */
export function waitsForLostBackup(context: NodeContext, partition: number): boolean {
  const { clusterMap, members } = context;
  const isLost = (slot: number): boolean => slot !== members.self && members.anyPeerOf(slot)?.healthy !== true;
  return isWithoutCommander(context) && clusterMap?.partitions[partition]?.isr.some(isLost) === true;
}

interface Roles {
  readonly self: number;
  /** The partitions that are assigned to the member, other than as a stand-in, but do not have it in sync. */
  readonly outOfSync: number[];
  /** The partitions of which the member is primary. */
  readonly own: number[];
}

/** Readiness is checked far more often than the cluster map changes. */
const knownRoles: WeakMap<ClusterMap['partitions'], Roles> = new WeakMap();

function rolesOf(clusterMap: ClusterMap, self: number): Roles {
  const { partitions } = clusterMap;
  const known = knownRoles.get(partitions);
  if (known?.self === self) return known;
  const roles: Roles = { self, outOfSync: [], own: [] };
  partitions.forEach((entry, partition) => {
    const { isr, primary } = entry;
    const target = regularsOf(clusterMap, entry);
    if (primary === self) roles.own.push(partition);
    else if (primary !== NO_MEMBER && target.includes(self) && !isr.includes(self)) roles.outOfSync.push(partition);
  });
  knownRoles.set(partitions, roles);
  return roles;
}

/**
 * What the answer is for. A `balancer` (`/readyz?healthy`) counts a sickness, but not a take-over that requests wait
 * for. The `status` does not count a planned hand-over. A `start` does not wait until a partition is served.
 */
export type ReadinessUse = 'probe' | 'balancer' | 'status' | 'start';

/** Returns the reasons in the node's own state why it is not ready, or an empty array if there are none. */
export function readiness(context: NodeContext, use: ReadinessUse = 'probe'): string[] {
  const { clusterMap, members, primaries, control, nowMs } = context;
  if (clusterMap === null || members.self === NO_MEMBER) return [waiting(context)];
  const { self } = members;
  const { outOfSync, own } = rolesOf(clusterMap, self);
  // A member that is set aside may stay out of sync indefinitely, which must not block a rolling restart (H29).
  const isAside = clusterMap.members[self]?.aside !== undefined;
  const behind = isAside ? outOfSync.filter((id) => !context.backups[id]?.isFollowing).length : outOfSync.length;
  const reasons = use === 'balancer' ? reasonsToAvoid(context) : [];
  const silentMs = Math.round(nowMs - control.commanderHeardMs);
  if (isWithoutCommander(context))
    reasons.push(`no contact with a commander for ${silentMs} ms; check that a majority of the voters is running`);
  if (behind > 0) reasons.push(catchingUpText(behind));
  const isExcused = (id: number): boolean =>
    (use === 'balancer' && primaries[id]?.starting) || (use === 'status' && isInHandOver(context, id));
  const stuck = own.find((id) => !(primaries[id]?.writable || isExcused(id)));
  if (stuck !== undefined) {
    reasons.push(
      primaries[stuck]?.blockingReason() ?? `partition ${stuck}: this node has not taken over as primary yet`,
    );
  }
  return reasons;
}

/**
 * Returns why a load balancer should avoid this node although it is ready: it is set aside, and a
 * healthy member can take its requests. Returns an empty array otherwise.
 */
function reasonsToAvoid({ clusterMap, members }: NodeContext): string[] {
  const aside = clusterMap?.members[members.self]?.aside;
  if (clusterMap === null || aside === undefined) return [];
  const hasSubstitute = dataMembers(clusterMap).some((other) => other.health === 'up' && other.aside === undefined);
  return hasSubstitute ? [`this node is set aside (${aside.reason}, round trip ${aside.roundTripMs} ms)`] : [];
}

/** Explains why no partition has a primary, and what the operator can do. Returns null if any partition has one. */
export function noPartitionServed(clusterMap: ClusterMap | null, durability?: Durability): string | null {
  if (clusterMap === null || clusterMap.partitions.some(({ primary }) => primary !== NO_MEMBER)) return null;
  const { partitions, store } = clusterMap;
  if (store !== undefined || partitions.some(({ lost }) => lost === null))
    return `no partition is served; ${partitionWithoutPrimary(clusterMap, durability)}`;
  if (lossPolicyOf(clusterMap) === 'empty') return 'every partition is lost, and is about to restart without its keys';
  return `every partition is lost, and the cluster has no store; to restart them without their keys, run: ${RESTART_LOST_COMMAND}`;
}

/** Returns a message about the first partition that has no primary, or null if all partitions have one. */
export function partitionWithoutPrimary(clusterMap: ClusterMap | null, durability?: Durability): string | null {
  const partition = clusterMap?.partitions.findIndex(({ primary }) => primary === NO_MEMBER) ?? -1;
  return partition < 0 ? null : noPrimaryText(clusterMap, partition, durability?.loadBlockerOf(partition)?.why);
}

function waiting({ control, peers }: NodeContext): string {
  const { waitsFor } = control.status;
  const refused = peers.find(({ state }) => state === 'refused');
  const why = refused === undefined ? '' : `; ${refused.name} was refused: ${refused.reason}`;
  return `${waitsFor === '' ? 'this node has not joined the cluster yet' : `waiting for ${waitsFor}`}${why}`;
}
