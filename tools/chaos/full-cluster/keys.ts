/**
 * Fills a cluster with values of mixed sizes until it rejects even small writes for lack of memory, and later verifies
 * that every acknowledged key is intact.
 */

import { setTimeout } from 'node:timers/promises';
import type { Client, KeyvalError } from '../../../src/index.ts';
import { forEachItem, runLoops } from '../../load.ts';
import { forEachBackupRow } from '../backups.ts';

const LOOPS = 32;
/** The pause before rejected writes are retried, in which replicas can report that they have free memory again. */
const SETTLE_MS = 1000;

/**
 * The value sizes with which the cluster is filled. Values of each size are written until they take up the fraction
 * `share` of the memory limit. Values of the smallest size then fill the remaining memory.
 */
const SIZES = [
  { bytes: 1_500_000, share: 0.2 },
  { bytes: 50_000, share: 0.3 },
  { bytes: 4000, share: 0.3 },
  { bytes: 1000, share: Number.POSITIVE_INFINITY },
] as const;

/** Maps each key whose write was acknowledged to the size of its value in bytes. */
export type Written = Map<string, number>;

function valueFor(key: string, bytes: number): string {
  return ''.padEnd(bytes, `${key};`);
}

/** Returns false if the write was rejected with KV_OUT_OF_MEMORY. */
export async function tryPut(kv: Client, written: Written, key: string, bytes: number): Promise<boolean> {
  try {
    await kv.put(key, valueFor(key, bytes));
  } catch (error) {
    if ((error as KeyvalError).code === 'KV_OUT_OF_MEMORY') return false;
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
    // Writes in flight also use memory, so the cluster is full only if it still rejects writes after a pause.
    for (let before = -1; written.size > before && written.size < end; await setTimeout(SETTLE_MS)) {
      before = written.size;
      const loops = bytes > 100_000 ? 1 : LOOPS;
      let rejections = 0;
      await runLoops({ loops, until: () => written.size >= end || rejections >= loops }, async () => {
        if (!(await tryPut(kv, written, `key/${next++}`, bytes))) rejections += 1;
      });
    }
  }
  return written;
}

/** Reads every key. @throws Error if one is missing or has another value */
export async function verifyKeys(kv: Client, written: Written): Promise<void> {
  await forEachItem([...written], LOOPS, async ([key, bytes]) => {
    const value = await kv.get(key);
    if (value !== valueFor(key, bytes)) throw new Error(`${key} ${value == null ? 'is missing' : 'has a wrong value'}`);
  });
}

/** Verifies a backup file. @throws Error unless it holds exactly the written keys and values */
export async function verifyBackup(file: string, written: Written): Promise<void> {
  const missing = new Map(written);
  await forEachBackupRow(file, (key, value) => {
    const bytes = missing.get(key);
    if (bytes === undefined || value !== valueFor(key, bytes))
      throw new Error(`the backup has an unexpected row for ${key}`);
    missing.delete(key);
  });
  if (missing.size > 0) throw new Error(`the backup lacks ${missing.size} keys`);
}
