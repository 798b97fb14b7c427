/** The keys, values, loops and Redis connections that the rows share. */
import { hash } from 'node:crypto';
import { Redis, type RedisOptions } from 'ioredis';
import { inBatches, runLoops, type Step } from '../../load.ts';
import type { Job, Run } from './row.ts';
import type { System } from './systems.ts';

/** The number of concurrent callers, unless a row names another. */
export const CALLERS = 48;
/** The number of keys that a row with small values visits. */
export const KEYS = 2000;
export const VALUE: string = textOf(100);
export const TTL_MS = 600_000;

export interface Size {
  readonly label: string;
  readonly bytes: number;
  readonly callers: number;
  readonly keys: number;
}

export const SIZES: readonly Size[] = [
  { label: '100 B', bytes: 100, callers: CALLERS, keys: KEYS },
  { label: '100 kB', bytes: 100_000, callers: 6, keys: 6 },
  { label: '10 MB', bytes: 10_000_000, callers: 1, keys: 2 },
];

export function textOf(bytes: number): string {
  return ''.padEnd(bytes, hash('sha512', 'value', 'base64url'));
}

/** Maps consecutive indexes to all integers below `count`, in a scattered order. */
export function scatter(index: number, count: number = KEYS): number {
  return (index * 7919) % count;
}

export function keyAt(index: number, count: number = KEYS): string {
  return `k${count}:${scatter(index, count)}`;
}

let serial = 0;

/** Returns a name that no earlier call has returned. */
export function freshName(): string {
  return `fresh-${serial++}`;
}

export function times<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

/** Calls `store` for each of the `count` keys of `keyAt`. */
export async function fill(store: (key: string) => Promise<unknown>, count: number = KEYS): Promise<void> {
  await runLoops({ loops: 256, count }, (index) => store(keyAt(index, count)));
}

/** Repeats `step` in concurrent loops. Each step counts as `operations` operations. */
export function repeat(loops: number, step: Step, operations = 1): Run {
  // The indexes continue across slices, so that short slices also visit all keys.
  let index = 0;
  return async (durationMs) => operations * (await runLoops({ loops, durationMs }, (_, loop) => step(index++, loop)));
}

export function addressOf(endpoints: readonly string[], index = 0): { host: string; port: number } {
  const { hostname, port } = new URL(`tcp://${endpoints[index % endpoints.length]}`);
  return { host: hostname, port: Number(port) };
}

type ConnectionOptions = Pick<RedisOptions, 'db' | 'enableAutoPipelining'>;

/** Opens a connection to one of the endpoints, by default to database 1. It fails instead of reconnecting. */
export async function connectRedis(
  endpoints: readonly string[],
  index = 0,
  options?: ConnectionOptions,
): Promise<Redis> {
  const settings = { db: 1, lazyConnect: true, retryStrategy: () => null, connectTimeout: 60_000 };
  const redis = new Redis({ ...addressOf(endpoints, index), ...settings, ...options });
  await redis.connect();
  return redis;
}

/** Opens a connection that is closed when the row ends. */
export async function openRedis({ endpoints, stack }: System, index = 0, options?: ConnectionOptions): Promise<Redis> {
  return stack.adopt(await connectRedis(endpoints, index, options), (redis) => redis.disconnect());
}

/** A Redis command, or a few that make one operation. */
export interface Command {
  call(redis: Redis, index: number, loop: number): Promise<unknown>;
  prepare?(redis: Redis): Promise<unknown>;
  readonly callers?: number;
}

/**
 * How callers use their connections, which are spread over the endpoints. With `pipe`, they share three pipelined
 * connections. With `pool`, each has its own. With `one`, a single caller uses three connections in turn.
 */
export type Mode = 'pipe' | 'pool' | 'one';

export function viaRedis(mode: Mode, { call, prepare, callers = CALLERS }: Command, db = 1): Job {
  return async (system) => {
    const options = { db, enableAutoPipelining: mode === 'pipe' };
    const all = await inBatches(mode === 'pool' ? callers : 3, CALLERS, (index) => openRedis(system, index, options));
    const connectionAt = (index: number): Redis => all[index % all.length] as Redis;
    await prepare?.(connectionAt(0));
    if (mode === 'one') return repeat(1, (index, loop) => call(connectionAt(index), index, loop));
    return repeat(callers, (index, loop) => call(connectionAt(loop), index, loop));
  };
}

/** Runs a MULTI block. Throws if it is aborted or one of its commands fails. */
export async function exec(block: ReturnType<Redis['pipeline']>): Promise<void> {
  const results = await block.exec();
  if (results === null) throw new Error('EXEC was aborted');
  for (const [error] of results) if (error) throw error;
}
