/** Helpers for tests of policies on a simulated cluster. */
import type { QuotaFacts } from '../../../src/protocol/node-facts.ts';
import type { StoredCluster } from '../support/stored-cluster.ts';

export const OVER_QUOTA: object = { code: 'KV_OUT_OF_MEMORY', message: /quota exceeded/ };

/** Returns what each running node reports about the quota of a prefix. */
export function quotaFacts(c: StoredCluster, prefix: string): QuotaFacts[] {
  return c.seats.flatMap(
    ({ node }) => node?.dataPlane.policies.quotas?.facts().filter((facts) => facts.prefix === prefix) ?? [],
  );
}

/** Returns the use of a quota on the fullest node, as a share of the quota. */
export function highestUse(c: StoredCluster, prefix: string): number {
  return Math.max(...quotaFacts(c, prefix).map(({ usedBytes, quotaBytes }) => usedBytes / quotaBytes));
}

/** Writes permanent keys until not even a key with an empty value fits into the quota of `prefix`. */
export async function fillQuota(c: StoredCluster, prefix: string): Promise<void> {
  let count = 0;
  for (const length of [50_000, 1000, 0]) {
    try {
      for (;;) await c.client.put(`${prefix}${count++}`, 'v'.repeat(length));
    } catch (error) {
      if (!(error as Error).message.includes('quota exceeded')) throw error;
    }
  }
}
