/**
 * Logs membership changes and lost partitions from the cluster map, so that operators can see why primaries and
 * replicas changed.
 */
import type { Log } from '../../base/ports.ts';
import type { ClusterMap, MapMember } from '../../cluster/cluster-map.ts';

export function logMembers(log: Log, clusterMap: ClusterMap, before: ClusterMap | null): void {
  if (before === null || clusterMap.members === before.members) return;
  const slots = Math.max(clusterMap.members.length, before.members.length);
  for (let slot = 0; slot < slots; slot += 1) {
    const now = clusterMap.members[slot] ?? null;
    const then = before.members[slot] ?? null;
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

function eventOf(now: MapMember | null, then: MapMember | null): string | null {
  if (now === null) return 'member removed';
  if (then === null || then.id !== now.id) return 'member joined';
  if (then.incarnation !== now.incarnation) return 'member restarted';
  return then.health === now.health ? null : `member ${now.health}`;
}

/** The maximum number of partitions listed in one log line. */
const SHOWN_MAX = 16;

/** Logs the partitions that were lost or restarted empty since `before`. Data loss must never be silent (R9). */
export function logLost(log: Log, clusterMap: ClusterMap, before: ClusterMap | null): void {
  if (before === null || clusterMap.partitions === before.partitions) return;
  const lost: number[] = [];
  const begun: number[] = [];
  clusterMap.partitions.forEach((entry, partition) => {
    const then = before.partitions[partition];
    if (entry === then || then === undefined) return;
    if (entry.lost !== null && then.lost === null) lost.push(partition);
    const isLoaded = (clusterMap.store?.partitions[partition]?.source ?? null) !== null;
    if (entry.firstEpoch !== then.firstEpoch && !isLoaded) begun.push(partition);
  });
  if (lost.length > 0) {
    const keepers = clusterMap.partitions[lost[0] as number]?.lost?.keepers ?? [];
    const isStored = clusterMap.store !== undefined;
    log.write(isStored ? 'info' : 'error', isStored ? 'partitions are in no memory any more' : 'partitions lost', {
      count: lost.length,
      partitions: shown(lost),
      keepers,
      book: clusterMap.version,
    });
  }
  if (begun.length > 0) {
    const fields = { count: begun.length, partitions: shown(begun), book: clusterMap.version };
    log.write('warn', 'lost partitions begin anew, empty', fields);
  }
}

function shown(partitions: readonly number[]): string {
  const text = partitions.slice(0, SHOWN_MAX).join(' ');
  return partitions.length > SHOWN_MAX ? `${text} …` : text;
}
