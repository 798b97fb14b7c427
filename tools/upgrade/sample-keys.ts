/**
 * Writes sample keys that cover each way in which durable stores and backups encode data, such as empty values, chunked
 * values, binary keys and TTLs. Also checks that a cluster still holds these keys.
 */
import { randomBytes } from 'node:crypto';
import type { Client } from '../../src/index.ts';

const PLAIN_KEYS = 200;
const TTL_MS = 3_600_000;
/** A key's remaining TTL may have decreased by at most this much during the test. */
const TTL_ELAPSED_MS_MAX = 600_000;
const DELETED_KEY = 'deleted';

interface Sample {
  readonly key: Uint8Array;
  readonly value: Buffer;
  readonly hasTtl: boolean;
  readonly revision: bigint;
}

export type Samples = readonly Sample[];

/** Writes the sample keys. It also writes and deletes one extra key, so that the data includes a deletion. */
export async function writeSamples(client: Client<Uint8Array>): Promise<Samples> {
  const rows: [key: string | Uint8Array, bytes: number][] = [
    ['empty value', 0],
    ['value in pieces in SQLite', 100_000],
    ['value in pieces in PostgreSQL', 2_500_000],
    ['long key '.repeat(300), 10],
    [Uint8Array.of(0, 255, 10, 0), 10],
    ...Array.from({ length: PLAIN_KEYS }, (_, index): [string, number] => [`plain:${index}`, 20]),
  ];
  await client.put(DELETED_KEY, randomBytes(10));
  const samples = await Promise.all(
    rows.map(async ([name, bytes], index) => {
      const [key, value, hasTtl] = [Buffer.from(name), randomBytes(bytes), index % 3 === 0];
      return { key, value, hasTtl, revision: await client.put(key, value, hasTtl ? { ttlMs: TTL_MS } : {}) };
    }),
  );
  await client.delete(DELETED_KEY);
  return samples;
}

/**
 * Returns a message for each key in the cluster that differs from the sample that was written. A key's revision must be
 * unchanged after a restart, but is higher after a restore from a backup.
 */
export async function changedSamples(
  client: Client<Uint8Array>,
  samples: Samples,
  revisions: 'same' | 'higher',
): Promise<string[]> {
  const found = samples.map(async ({ key, value, hasTtl, revision }) => {
    const name = JSON.stringify(Buffer.from(key).toString('latin1').slice(0, 40));
    const entry = await client.getEntry(key);
    if (entry === null) return [`${name} is missing`];
    if (!value.equals(entry.value)) return [`${name} has another value`];
    if (revisions === 'same' ? entry.revision !== revision : entry.revision <= revision)
      return [`${name} has revision ${entry.revision}, and had ${revision}`];
    const { ttlMs } = entry;
    const isRight = hasTtl ? ttlMs !== null && ttlMs <= TTL_MS && ttlMs > TTL_MS - TTL_ELAPSED_MS_MAX : ttlMs === null;
    return isRight ? [] : [`${name} has a TTL of ${ttlMs} ms`];
  });
  const revived = (await client.get(DELETED_KEY)) === null ? [] : ['a deleted key came back'];
  return [...(await Promise.all(found)).flat(), ...revived];
}
