/**
 * Fills a cluster with values of mixed sizes until it rejects even small writes for lack of memory, and later verifies
 * that every acknowledged key is intact.
 */
import { createReadStream } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { WireRowReader } from '../../../src/base/wire-rows.ts';
import { readBackup } from '../../../src/durable/backup-reader.ts';
import { type Client, KeyvalError } from '../../../src/index.ts';

const LOOPS = 32;
/** Longer than it takes a replica to report that it has free memory again. */
const SETTLE_MS = 1000;

/** Value sizes, and the share of the limit that each may take: uploads, arrays of their own, and arena blocks. */
const SIZES = [
  { bytes: 1_500_000, share: 0.2 },
  { bytes: 50_000, share: 0.3 },
  { bytes: 4000, share: 0.3 },
  { bytes: 1000, share: Number.POSITIVE_INFINITY },
] as const;

/** The size of the value of every acknowledged key. */
export type Written = Map<string, number>;

function valueFor(key: string, bytes: number): string {
  return ''.padEnd(bytes, `${key};`);
}

/** Runs `step` in concurrent loops until it returns false. */
async function repeat(loops: number, step: () => Promise<boolean>): Promise<void> {
  const loop = async (): Promise<void> => {
    while (await step());
  };
  await Promise.all(Array.from({ length: loops }, loop));
}

/** Returns false if the write was rejected with KV_OUT_OF_MEMORY. */
export async function tryPut(kv: Client, written: Written, key: string, bytes: number): Promise<boolean> {
  try {
    await kv.put(key, valueFor(key, bytes));
  } catch (error) {
    if (error instanceof KeyvalError && error.code === 'KV_OUT_OF_MEMORY') return false;
    throw error;
  }
  written.set(key, bytes);
  return true;
}

export async function fillToLimit(kv: Client, maxMemory: number): Promise<Written> {
  const written: Written = new Map();
  let next = 0;
  for (const { bytes, share } of SIZES) {
    const end = written.size + Math.ceil((maxMemory * share) / bytes);
    // Writes in flight count as well, so a rejection is final only if it is repeated after a pause.
    for (let before = -1; written.size > before && written.size < end; await setTimeout(SETTLE_MS)) {
      before = written.size;
      const loops = bytes > 100_000 ? 1 : LOOPS;
      await repeat(loops, async () => written.size < end && (await tryPut(kv, written, `key/${next++}`, bytes)));
    }
  }
  return written;
}

/** Reads every key. @throws Error if one is missing or has another value */
export async function verifyKeys(kv: Client, written: Written): Promise<void> {
  const entries = written.entries();
  await repeat(LOOPS, async () => {
    const { done, value: entry } = entries.next();
    if (done) return false;
    const value = await kv.get(entry[0]);
    if (value !== valueFor(...entry))
      throw new Error(`${entry[0]} ${value == null ? 'is missing' : 'has a wrong value'}`);
    return true;
  });
}

/** @throws Error unless the backup file holds exactly the written keys and values */
export async function verifyBackup(file: string, written: Written): Promise<void> {
  const missing = new Map(written);
  await readBackup(file, createReadStream(file), {
    partition: () => undefined,
    rows: (rows) => {
      for (const row = new WireRowReader(rows.bytes); row.next(); ) {
        const key = Buffer.from(row.key).toString();
        const bytes = missing.get(key);
        if (bytes === undefined || Buffer.from(row.value).toString() !== valueFor(key, bytes))
          throw new Error(`the backup has an unexpected row for ${key}`);
        missing.delete(key);
      }
    },
  });
  if (missing.size > 0) throw new Error(`the backup lacks ${missing.size} keys`);
}
