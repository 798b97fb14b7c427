/** Tracks which keys have lost records to a purge, so that a timed rollback does not trust their histories (Q16). */
import { commonName, type Purge } from '../base/purges.ts';
import type { ClusterMap } from './cluster-map.ts';
import type { JsonFields } from './json-fields.ts';
import { UNIX_MS_MAX } from './record-fields.ts';

export const PURGES_MAX = 256;
/** A longer name is cut off, and then covers more keys. */
export const PURGE_NAME_DIGITS_MAX = 512;
const NAME = new RegExp(`^(?:[0-9a-f]{2}){0,${PURGE_NAME_DIGITS_MAX / 2}}$`);

export interface MapPurge extends Purge {
  /** The shortest start of `name` under which the user of the purge may write every key. */
  readonly scope: string;
}

export interface PurgeCommand extends MapPurge {
  readonly kind: 'purge';
  readonly nowMs: number;
}

/** Records a purge and drops those that no history reaches back to. Returns the same map if the purge adds nothing. */
export function withPurge(clusterMap: ClusterMap, { kind: _, nowMs, ...purge }: PurgeCommand): ClusterMap {
  const { policies = [], purges: before = [] } = clusterMap;
  const ttlsMs = policies.flatMap(({ historyTtlMs }) => historyTtlMs ?? []);
  const isNeeded = ({ untilMs }: Purge): boolean => ttlsMs.some((ttlMs) => untilMs > nowMs - ttlMs);
  if (!isNeeded(purge) || before.some((old) => covers(old, purge))) return clusterMap;
  const purges = inserted(before.filter(isNeeded), purge);
  const bounded = purges.length > PURGES_MAX ? inserted(purges, mergeClosestPair(purges)) : purges;
  return { ...clusterMap, version: clusterMap.version + 1, purges: bounded };
}

function covers(one: Purge, other: Purge): boolean {
  return other.name.startsWith(one.name) && other.untilMs <= one.untilMs;
}

function inserted(purges: readonly MapPurge[], purge: MapPurge): MapPurge[] {
  return [...purges.filter((old) => !covers(purge, old)), purge].sort((one, other) => (one.name < other.name ? -1 : 1));
}

/** Returns a purge that covers two. They are from the scope with the most, so that a flood widens only its own scope. */
function mergeClosestPair(purges: readonly MapPurge[]): MapPurge {
  const scopes = Map.groupBy(purges, ({ scope }) => scope).values();
  const largest = scopes.reduce((most, group) => (group.length > most.length ? group : most));
  const pool = largest.length > 1 ? largest : purges;
  const merged = pool.slice(1).map((one, at) => {
    const { name, scope, untilMs } = pool[at] as MapPurge;
    return {
      name: commonName(name, one.name),
      scope: commonName(scope, one.scope),
      untilMs: Math.max(untilMs, one.untilMs),
    };
  });
  return merged.reduce((longest, one) => (one.name.length > longest.name.length ? one : longest));
}

export function itemsOfPurge({ name, scope, untilMs }: MapPurge): readonly unknown[] {
  return [name, scope, untilMs];
}

export function readPurge(fields: JsonFields): MapPurge {
  return { name: fields.text(NAME), scope: fields.text(NAME), untilMs: fields.integer(UNIX_MS_MAX) };
}
