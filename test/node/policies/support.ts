/** Helpers for tests of policies on a simulated cluster. */
import { parseRecordName, recordPrefixOf } from '../../../src/base/history-keys.ts';
import type { Client } from '../../../src/client/client.ts';
import type { QuotaFacts } from '../../../src/protocol/node-facts.ts';
import type { Setup, StoredCluster } from '../support/stored-cluster.ts';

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

/** Returns the values in the records of a key, oldest first. It is null for a record of the key's absence. */
export async function savedValues(kv: Client, key: string): Promise<unknown[]> {
  const values: unknown[] = [];
  for await (const { keyBytes, value } of kv.range({ prefix: recordPrefixOf(Buffer.from(key)) as Uint8Array }))
    values.push(parseRecordName(keyBytes)?.revision === 0n ? null : value);
  return values;
}

/** A setup in which a round trip between any two machines takes at least 10 ms. */
export const DISTANT: Setup = {
  network: {
    quality: { delayMs: 5, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 },
    roomBytes: 2 ** 20,
    giveUpMs: 2000,
  },
};

/** Returns the code of each call's error, or `ok`, with the number of its occurrences. */
export async function countOutcomes(calls: readonly Promise<unknown>[]): Promise<Record<string, number>> {
  const codes = await Promise.all(calls.map((call) => call.then(() => 'ok').catch((error) => error.code as string)));
  return Object.fromEntries([...new Set(codes)].map((code) => [code, codes.filter((one) => one === code).length]));
}
