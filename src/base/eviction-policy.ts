/** The values of the cluster setting `eviction` (C33). */

export const EVICTION_POLICIES = ['none', 'lru', 'ttl'] as const;

export type EvictionPolicy = (typeof EVICTION_POLICIES)[number];

/** Returns whether nodes evict keys under `policy`. An absent setting means `none`. */
export function evictsKeys(policy: string | undefined): boolean {
  return policy !== undefined && policy !== 'none';
}
