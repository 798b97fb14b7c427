/**
 * Tests eviction on three node processes that run with `--eviction ttl`. It writes several times as much data as the
 * memory limit allows, while a client holds locks. Each round uses a different value size, and writes as many bytes as
 * the memory limit.
 */

import { setTimeout } from 'node:timers/promises';
import type { Client } from '../../../src/index.ts';
import type { MemoryFacts } from '../../../src/protocol/node-facts.ts';
import { startBuiltCluster } from '../../cluster/cluster.ts';
import { runLoops } from '../../load.ts';
import { until } from '../../until.ts';

const VALUE_BYTES = [1000, 300, 4000, 20_000, 1_500_000] as const;
const LOCKS = 100;
const HOUR_MS = 3_600_000;
/** One write in this many has no TTL, so that keys that cannot be evicted are scattered over the node's memory. */
const PERMANENT_EVERY = 200;
const SAMPLE_MS = 100;

export interface EvictionOptions {
  readonly maxMemory: number;
  readonly rounds: number;
  readonly port: number;
  readonly onRound?: (round: Round) => void;
}

export interface Round {
  readonly valueBytes: number;
  readonly writes: number;
  readonly seconds: number;
  /** The memory usage of the fullest node as a fraction of its limit: after the round, and at its peak during it. */
  readonly fullest: number;
  readonly peak: number;
  /** The largest resident set of any node, during or after the round. */
  readonly residentBytes: number;
  /** The number of keys that the cluster has evicted in all rounds so far. */
  readonly evictedKeys: number;
}

/**
 * Writes more than the memory limit to a cluster that evicts keys, and returns the measurements of each round.
 * @throws Error if a write is rejected, or a lock or a key without a TTL is lost
 */
export async function overfillCache({ maxMemory, rounds, port, onRound }: EvictionOptions): Promise<Round[]> {
  const args = ['--max-memory', `${maxMemory}`, '--eviction', 'ttl'];
  await using cluster = await startBuiltCluster({ port, args });
  await using kv = await cluster.connect();
  await using holder = await cluster.connect();
  await until(async () => (await memoriesOf(holder)).every(({ eviction }) => eviction === 'ttl'));
  const locks = await Promise.all(Array.from({ length: LOCKS }, (_, index) => holder.lock(`lock/${index}`)));
  const permanent: string[] = [];
  const writeRound = (round: number, writes: number, bytes: number): Promise<unknown> => {
    const value = 'v'.repeat(bytes);
    return runLoops({ loops: bytes > 100_000 ? 4 : 128, count: writes }, (index) => {
      const key = `${round}/${index}`;
      const isPermanent = (index + 1) % PERMANENT_EVERY === 0;
      if (isPermanent) permanent.push(key);
      return kv.put(key, value, isPermanent ? {} : { ttlMs: HOUR_MS });
    });
  };
  const results: Round[] = [];
  for (let round = 0; round < rounds; round += 1) {
    const valueBytes = VALUE_BYTES[round % VALUE_BYTES.length] as number;
    const writes = Math.ceil(maxMemory / valueBytes);
    const startMs = performance.now();
    const written = writeRound(round, writes, valueBytes).then(() => performance.now());
    const samples: MemoryFacts[] = [];
    while ((await Promise.race([written, setTimeout(SAMPLE_MS, null)])) === null)
      samples.push(...(await memoriesOf(holder)));
    await setTimeout(SAMPLE_MS);
    const memories = await memoriesOf(holder);
    samples.push(...memories);
    const result = {
      valueBytes,
      writes,
      seconds: ((await written) - startMs) / 1000,
      fullest: Math.max(...memories.map(({ usedBytes }) => usedBytes)) / maxMemory,
      peak: Math.max(...samples.map(({ usedBytes }) => usedBytes)) / maxMemory,
      residentBytes: Math.max(...samples.map(({ residentBytes }) => residentBytes)),
      evictedKeys: memories.reduce((sum, { evictedKeys = 0 }) => sum + evictedKeys, 0),
    };
    results.push(result);
    onRound?.(result);
  }
  for (const lock of locks) {
    lock.signal.throwIfAborted();
    await lock.release();
  }
  for (const key of permanent) if ((await kv.get(key)) == null) throw new Error(`${key} has no TTL, but is missing`);
  return results;
}

/** Returns the memory usage of every node that is up. */
export async function memoriesOf(kv: Client): Promise<MemoryFacts[]> {
  return (await kv.status()).nodes.flatMap((node) => (node.state === 'up' ? node.memory : []));
}
