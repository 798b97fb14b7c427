/** The values of the cluster setting `eviction` (C33). */
import { EVICTION_VERSION, LRU_EVICTION_VERSION } from './versions.ts';

export const EVICTION_POLICIES = ['none', 'lru', 'ttl'] as const;

export type EvictionPolicy = (typeof EVICTION_POLICIES)[number];

/** Returns whether nodes evict keys under `policy`. An absent setting means `none`. */
export function evictsKeys(policy: string | undefined): boolean {
  return policy !== undefined && policy !== 'none';
}

/** Returns the lowest cluster version in which the setting can have the value `policy`. */
export function versionOfEviction(policy: EvictionPolicy): number {
  return policy === 'lru' ? LRU_EVICTION_VERSION : EVICTION_VERSION;
}
