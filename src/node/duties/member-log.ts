/**
 * Logs membership changes and lost partitions from the cluster map, so that operators can see why primaries and
 * replicas changed.
 */

import type { Log } from '../../base/ports.ts';
import type { ClusterMap, MapMember } from '../../cluster/cluster-map.ts';
import { allMembers, lossPolicyOf } from '../../cluster/electorate.ts';
import { RESTART_LOST_COMMAND } from '../connection/rejections.ts';
import type { NodeContext } from '../context.ts';

export function logMembers(log: Log, clusterMap: ClusterMap, before: ClusterMap | null): void {
  if (before === null || clusterMap.members === before.members) return;
  const [from, to] = [before.settings.clusterVersion, clusterMap.settings.clusterVersion];
  if (to > from) log.write('info', 'cluster version raised', { from, to, book: clusterMap.version });
  const slots = Math.max(clusterMap.members.length, before.members.length);
  for (let slot = 0; slot < slots; slot += 1) {
    const now = clusterMap.members[slot] ?? null;
    const then = before.members[slot] ?? null;
    if (now !== null && now.address === then?.address) logSickness(log, now, then, clusterMap.version);
    const event = now === then ? null : eventOf(now, then);
    const one = now ?? then;
    if (event === null || one === null) continue;
    const { address, incarnation } = one;
    log.write(event === 'member down' ? 'warn' : 'info', event, {
      address,
      slot,
      incarnation,
      book: clusterMap.version,
    });
  }
}

function logSickness(log: Log, { address, slot, aside, warning }: MapMember, then: MapMember, book: number): void {
  if (aside?.reason === then.aside?.reason && warning?.reason === then.warning?.reason) return;
  if (aside === undefined && then.aside !== undefined) log.write('info', 'member returned', { address, slot, book });
  const sickness = aside ?? warning;
  if (sickness !== undefined) {
    const { reason, roundTripMs } = sickness;
    log.write('warn', aside ? 'member set aside' : 'member slow', { address, slot, reason, roundTripMs, book });
  } else if (then.warning !== undefined) log.write('info', 'member no longer slow', { address, slot, book });
}

function eventOf(now: MapMember | null, then: MapMember | null): string | null {
  if (now === null) return 'member removed';
  if (then === null || then.id !== now.id) return 'member joined';
  if (then.incarnation !== now.incarnation) return 'member restarted';
  return then.health === now.health ? null : `member ${now.health}`;
}

/** The maximum number of partitions listed in one log line. */
const SHOWN_MAX = 16;

/**
 * Logs the partitions that were lost or restarted empty since `before`. Data loss must never be silent (R9), so a loss
 * from before this node's restart is logged again, with the field `replayed`.
 */
export function logLost(
  { log, control, ports, replicas }: NodeContext,
  clusterMap: ClusterMap,
  before: ClusterMap | null,
): void {
  if (clusterMap.partitions === before?.partitions) return;
  const lost: number[] = [];
  const begun: number[] = [];
  clusterMap.partitions.forEach((entry, partition) => {
    const then = before?.partitions[partition];
    if (entry.lost !== null && (then?.lost ?? null) === null) lost.push(partition);
    if (entry === then || then === undefined) return;
    const isLoaded = (clusterMap.store?.partitions[partition]?.source ?? null) !== null;
    if (entry.firstEpoch !== then.firstEpoch && !isLoaded) begun.push(partition);
  });
  // A cluster that waits to adopt a store has never served, so the keys are all in that store.
  const isAdopting = ports.store?.mayAdopt === true && replicas.every((replica) => replica?.core.isEmpty !== false);
  const isStored = clusterMap.store !== undefined || isAdopting;
  const origin = { book: clusterMap.version, ...(control.isReplaying && { replayed: true }) };
  if (lost.length > 0 && !(isStored && control.isReplaying)) {
    const keepers = clusterMap.partitions[lost[0] as number]?.lost?.keepers ?? [];
    log.write(isStored ? 'info' : 'error', isStored ? 'partitions are in no memory any more' : 'partitions lost', {
      count: lost.length,
      partitions: listPartitions(lost),
      keepers,
      ...origin,
      ...(!isStored &&
        lossPolicyOf(clusterMap) === 'stop' && {
          fix: `to restart them without their keys, run: ${RESTART_LOST_COMMAND}`,
        }),
    });
  }
  if (begun.length > 0) {
    const fields = { count: begun.length, partitions: listPartitions(begun), ...origin };
    log.write('warn', 'lost partitions begin anew, empty', fields);
  }
}

/** Returns true if a single-node cluster has just gained its second member, which changes the default of `on-loss`. */
export function hasGainedSecondMember(
  { control }: NodeContext,
  clusterMap: ClusterMap,
  before: ClusterMap | null,
): boolean {
  if (before === null || control.isReplaying || clusterMap.members === before.members) return false;
  return allMembers(before).length === 1 && allMembers(clusterMap).length > 1;
}

/** Logs what a restart of all nodes will do, if the cluster has several members and no store. */
export function logFullRestart({ log, ports, settings, agreement }: NodeContext, clusterMap: ClusterMap): void {
  const hasStore = clusterMap.store !== undefined || ports.store !== undefined || agreement.memberWithStore() !== null;
  if (hasStore || settings.isWitness || allMembers(clusterMap).length < 2) return;
  // Nodes without state directories bootstrap a new cluster instead of resuming this one.
  const waitsForOperator = ports.disk !== null && lossPolicyOf(clusterMap) === 'stop';
  log.write(waitsForOperator ? 'warn' : 'info', 'cluster has no store', {
    effect: waitsForOperator
      ? `a restart of all nodes loses the keys, and the cluster then serves nothing until you run: ${RESTART_LOST_COMMAND}`
      : 'a restart of all nodes loses the keys, and the cluster then starts empty',
    fix: 'to retain the keys, give every node a state directory, and start it without --store none and --on-loss empty',
  });
}

/** Lists the first partitions for a log line. */
export function listPartitions(partitions: readonly number[]): string {
  const text = partitions.slice(0, SHOWN_MAX).join(' ');
  return partitions.length > SHOWN_MAX ? `${text} …` : text;
}
