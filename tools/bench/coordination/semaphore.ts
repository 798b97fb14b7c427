/**
 * Compares `kv.semaphore` with redis-semaphore on one Redis server: first on one node, which like Redis replicates
 * nothing, and then on three. All callers run in this process and share one client per system, so the benchmark can
 * count how many of them work at a time.
 *
 * Each caller works for 5 ms. keyval serves the callers in order, whereas redis-semaphore lets a caller take the permit
 * that it has just released, which explains its long waits.
 *
 * Three nodes grant slightly fewer permits than one, because they replicate each grant before the next holder starts.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { Semaphore as RedisSemaphore } from 'redis-semaphore';
import { percentile } from '../../figures.ts';
import { runLoops } from '../../load.ts';
import { untilIdle } from '../../proc.ts';
import { RedisServer } from '../../redis.ts';
import { alternate } from '../sampling.ts';
import type { Comparison } from '../store/comparison.ts';
import { KeyvalCluster } from '../store/systems.ts';
import type { Settings } from './coordination-bench.ts';

const NAME = 'workers';
const CALLERS = 64;
const PERMITS = 8;
const WORK_MS = 5;
const WARM_UP_WORK_MS = 1;
/** The timeout for acquiring a permit from redis-semaphore. It exceeds any benchmark round, so no caller gives up. */
const ACQUIRE_TIMEOUT_MS = 3_600_000;

type Acquire = () => Promise<{ release(): Promise<void> }>;

interface Round {
  readonly grantsPerSecond: number;
  readonly waitsMs: readonly number[];
  readonly grantsByCaller: readonly number[];
}

export async function compareSemaphores(settings: Settings): Promise<Comparison[]> {
  return [...(await compareOnNodes(1, settings)), ...(await compareOnNodes(3, settings))];
}

async function compareOnNodes(nodes: number, settings: Settings): Promise<Comparison[]> {
  const { folder, port, rounds, roundMs, warmUpGrants } = settings;
  await using server = await RedisServer.start();
  await using cluster = await KeyvalCluster.open({ nodes, store: 'none', folder, port });
  await using client = await cluster.connect();
  using cleanUp = new DisposableStack();
  const redis = cleanUp.adopt(new Redis(server.port, '127.0.0.1'), (created) => created.disconnect());

  const semaphore = client.semaphore(NAME, PERMITS);
  const acquireKeyval: Acquire = () => semaphore.acquire();
  const acquireRedis: Acquire = async () => {
    const permit = new RedisSemaphore(redis, NAME, PERMITS, { acquireTimeout: ACQUIRE_TIMEOUT_MS });
    await permit.acquire();
    return permit;
  };
  for (const acquire of [acquireKeyval, acquireRedis]) {
    await runCallers(acquire, WARM_UP_WORK_MS, (grants) => grants >= warmUpGrants);
  }
  const round = (acquire: Acquire) => async (): Promise<Round> => {
    await untilIdle([server.pid, ...cluster.pids]);
    return await runCallers(acquire, WORK_MS, (_, elapsedMs) => elapsedMs >= roundMs);
  };
  const results = await alternate(rounds, { keyval: round(acquireKeyval), redis: round(acquireRedis) });
  const compare = (measure: string, figureOf: (result: Round) => number): Comparison => [
    `semaphore, ${nodes === 1 ? '1 node' : `${nodes} nodes`}, ${CALLERS} callers, ${PERMITS} permits, ${WORK_MS} ms of work: ${measure}`,
    results.keyval.map(figureOf),
    'redis-semaphore',
    results.redis.map(figureOf),
  ];
  return [
    compare('grants per second', ({ grantsPerSecond }) => grantsPerSecond),
    compare('p99 wait, ms', ({ waitsMs }) => percentile(waitsMs, 99)),
    compare('longest wait, ms', ({ waitsMs }) => percentile(waitsMs, 100)),
    compare('max/min share', ({ grantsByCaller }) => Math.max(...grantsByCaller) / Math.min(...grantsByCaller)),
  ];
}

/**
 * Runs concurrent callers that each acquire a semaphore permit, hold it for `workMs` and release it, until `isOver`
 * returns true. Requests that are pending at that time still complete. They count towards the wait times and each
 * caller's grants, so that starvation is visible, but not towards the throughput.
 * @throws Error if more callers hold a permit at a time than the semaphore allows.
 */
export async function runCallers(
  acquire: Acquire,
  workMs: number,
  isOver: (grants: number, elapsedMs: number) => boolean,
): Promise<Round> {
  const startMs = performance.now();
  const waitsMs: number[] = [];
  let grantsPerSecond: number | undefined;
  let working = 0;
  let mostWorking = 0;
  const grantsByCaller = new Array<number>(CALLERS).fill(0);
  await runLoops({ loops: CALLERS, until: () => grantsPerSecond !== undefined }, async (_, caller) => {
    const requestedMs = performance.now();
    const permit = await acquire();
    const nowMs = performance.now();
    waitsMs.push(nowMs - requestedMs);
    grantsByCaller[caller] = (grantsByCaller[caller] as number) + 1;
    if (isOver(waitsMs.length, nowMs - startMs)) grantsPerSecond ??= (1000 * waitsMs.length) / (nowMs - startMs);
    working += 1;
    mostWorking = Math.max(mostWorking, working);
    await delay(workMs);
    working -= 1;
    await permit.release();
  });
  if (mostWorking > PERMITS) throw new Error(`${mostWorking} callers worked at a time, expected at most ${PERMITS}`);
  return { grantsPerSecond: grantsPerSecond as number, waitsMs, grantsByCaller };
}
