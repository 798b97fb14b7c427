/** Draws the prefixes for which a seed's operator sets quotas and histories (policies/policy-run.ts). */
import type { ClusterSettings } from '../../../src/testing/cluster/swarm.ts';
import { type Draws, times } from './draws.ts';

export interface PolicyPlan {
  /** The prefixes whose quotas are small enough to be reached. */
  readonly tight: readonly string[];
  /** The share of their keys that have a TTL, and so can be evicted. */
  readonly cacheShare: number;
  /** The setting `eviction` that their policies have at times, from cluster version 10. */
  readonly eviction: 'inherit' | 'lru' | 'ttl';
  /** The prefixes that have a history at times. */
  readonly recorded: readonly string[];
  /** Those of them that a tenant edits. The ordinary workload writes to the others. */
  readonly edited: readonly string[];
}

const TIGHT = {
  tagged: ['{team}/'],
  untagged: ['pool/'],
  nested: ['pool/', 'pool/{in}/'],
  // This quota also applies to the ordinary workload, whose checks then meet its rejections and evictions.
  empty: [''],
} as const;
const CACHE_SHARES = { cache: 1, mixed: 0.6, permanent: 0 } as const;
const RECORDED = ['{conf}/', '{conf}/deep/', 'conf/'] as const;
/** The prefixes of the ordinary workload's registers, counters, locked values and transactions. */
const WORKLOAD = ['{k', '{e', '{n', '{v', 'co/'] as const;

/**
 * Returns the seed's plan, or null if it sets no policy.
 * @param isDrill A drill requires successful writes throughout, so the empty prefix gets no quota there.
 */
export function drawPolicies(draws: Draws, settings: ClusterSettings, isDrill: boolean): PolicyPlan | null {
  const kind = draws.pick('policies', [...times(3, ['none']), 'quotas', 'quotas', 'history', 'both']);
  if (kind === 'none') return null;
  const quotas =
    kind === 'history' ? ({ tight: [], cacheShare: 0, eviction: 'inherit' } as const) : drawQuotas(draws, isDrill);
  if (kind === 'quotas') return { ...quotas, recorded: [], edited: [] };
  // On a full node, records may make a delete fail, and the checks of full clusters rely on deletes.
  const hasWorkload = settings.memoryBytesMax === 0 && draws.pick('history-of-workload', [false, true, true]);
  const edited = [...RECORDED, ...quotas.tight.map((prefix) => `${prefix}setting/`)];
  return { ...quotas, recorded: [...edited, ...(hasWorkload ? WORKLOAD : [])], edited };
}

function drawQuotas(draws: Draws, isDrill: boolean): Omit<PolicyPlan, 'recorded' | 'edited'> {
  const shape = draws.pick('quota-prefixes', ['tagged', 'untagged', 'nested', ...times(isDrill ? 0 : 1, ['empty'])]);
  return {
    tight: TIGHT[shape],
    cacheShare: CACHE_SHARES[draws.pick('quota-keys', ['cache', 'mixed', 'permanent'])],
    eviction: draws.pick('quota-eviction', ['inherit', 'inherit', 'lru', 'lru', 'ttl']),
  };
}
