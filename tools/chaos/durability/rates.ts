/**
 * Measures the overhead of each durable store: the maximum put throughput, and the put latency at a fixed rate. One
 * cluster per configuration stays running, and the clusters are measured in alternation.
 */

import { setTimeout } from 'node:timers/promises';
import type { Client } from '../../../src/index.ts';
import { type StoreSetup, TestStore } from '../../cluster/store.ts';
import { percentile } from '../../figures.ts';
import { runLoops } from '../../load.ts';
import { fill, keyOf, startStoredCluster, untilStored, valueFor } from './filling.ts';

const LOOPS = 64;
const VALUE = valueFor('put');

export interface RateOptions {
  readonly keys: number;
  readonly rounds: number;
  readonly seconds: number;
  readonly rate: number;
  readonly port: number;
}

export interface Turn {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** Measures put throughput and latency for each store configuration. Returns each configuration's results by round. */
export async function rates(setups: readonly StoreSetup[], options: RateOptions): Promise<Turn[][]> {
  await using all = new AsyncDisposableStack();
  const clients: Client[] = [];
  for (const setup of setups) {
    const store = all.use(await TestStore.prepare(setup, { syncs: true }));
    const cluster = all.use(await startStoredCluster(store, options.port));
    const kv = all.use(await cluster.connect({ timeoutMs: 120_000 }));
    await fill(kv, options.keys);
    clients.push(kv);
  }
  const turns: Turn[][] = setups.map(() => []);
  for (let round = 0; round < options.rounds; round += 1) {
    for (const [index, kv] of clients.entries()) {
      const put = (): Promise<unknown> => kv.put(keyOf(Math.floor(Math.random() * options.keys)), VALUE);
      const latencies = await pacedLatencies(put, options);
      const perSecond = await maxThroughput(put, options.seconds);
      await untilStored(kv);
      turns[index]?.push({ perSecond, p50Ms: percentile(latencies, 50), p99Ms: percentile(latencies, 99) });
    }
  }
  return turns;
}

async function maxThroughput(put: () => Promise<unknown>, seconds: number): Promise<number> {
  const beganMs = performance.now();
  const done = await runLoops({ loops: LOOPS, durationMs: seconds * 1000 }, put);
  return (done * 1000) / (performance.now() - beganMs);
}

/** Sends puts at a fixed rate. Each latency is measured from when the put was due, even if it was sent later. */
async function pacedLatencies(put: () => Promise<unknown>, { rate, seconds }: RateOptions): Promise<number[]> {
  const beganMs = performance.now();
  const latencies: Promise<number>[] = [];
  while (latencies.length < rate * seconds) {
    const dueMs = beganMs + (latencies.length * 1000) / rate;
    if (dueMs > performance.now()) await setTimeout(1);
    else latencies.push(put().then(() => performance.now() - dueMs));
  }
  return await Promise.all(latencies);
}
