/**
 * Fills a cluster with 16-byte keys and 64-byte values for the durability tests, and waits until they have been written
 * to the durable store.
 */
import { setTimeout } from 'node:timers/promises';
import type { Client } from '../../../src/index.ts';

const LOOPS = 1024;
/** A store that lags for so long after the last write is stuck. */
const STORED_MS_MAX = 180_000;

export function keyOf(index: number): string {
  return `key:${String(index).padStart(12, '0')}`;
}

export function valueFor(name: string | number): string {
  return String(name).padEnd(64, '.');
}

/** Runs `work` for 0 to `count` − 1, many at a time. */
export async function forEachIndex(count: number, work: (index: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  const loop = async (): Promise<void> => {
    while (next < count) await work(next++);
  };
  await Promise.all(Array.from({ length: LOOPS }, loop));
}

export async function fill(kv: Client, keys: number): Promise<void> {
  await forEachIndex(keys, (index) => kv.put(keyOf(index), valueFor(index)));
  await untilStored(kv);
}

/** Resolves when no store lags. A lag shows with the next tick of a node. */
export async function untilStored(kv: Client): Promise<void> {
  for (const untilMs = performance.now() + STORED_MS_MAX; performance.now() < untilMs; ) {
    await setTimeout(250);
    const { nodes } = await kv.status();
    const down = nodes.find(({ state }) => state === 'down');
    if (down !== undefined) throw new Error(`node ${down.endpoint} is down`);
    if (nodes.every((node) => node.state === 'up' && !node.store?.lagMs && !node.store?.backupLagMs)) return;
  }
  throw new Error(`a store still lags ${STORED_MS_MAX / 1000} s after the last write`);
}
