/**
 * Measures the memory usage and the pauses of a key container (the "subject") with a given number of keys. keyval's
 * hash tables and a Map run in this process. A keyval node and Redis run in their own, and are filled through their
 * clients.
 */

import { setTimeout as delay, setImmediate as turn } from 'node:timers/promises';
import { readU32 } from '../../../src/base/bytes.ts';
import { startBuiltCluster } from '../../cluster/cluster.ts';
import { runLoops } from '../../load.ts';
import { RedisServer } from '../../redis.ts';
import type { Store } from '../cases.ts';
import { agentArg, GcWatch, type Pauses, settledUsage, settlingArgs, type Usage } from '../gc-watch.ts';
import { KEY_BYTES, type Keyspace, TableKeyspace, VALUE_BYTES, writeKey, writeValue } from './keyspace.ts';

export interface Subject {
  usage(): Promise<Usage>;
  /** Records garbage collection pauses. It is null if the measured system has no garbage collector. */
  readonly pauses: { begin(): unknown; end(): Promise<Pauses> } | null;
  /** Stores the keys. Returns the duration of the longest put in milliseconds, or null if it is unknown. */
  fill(keys: number): Promise<number | null>;
  /** Alternates gets and puts on keys in pseudo-random order, and returns the number of operations. */
  mix(keys: number, seconds: number): Promise<number>;
  /** Returns a breakdown of the memory usage. Only keyval's in-process hash tables implement this. */
  parts?(keys: number): TableParts;
}

/** A breakdown of the memory that keyval's hash tables and their entries use, in bytes. */
interface TableParts {
  /** The bytes of the keys and values, without any overhead. */
  readonly data: number;
  /** The overhead of the stored entries: their length and revision fields, and the allocator's padding. */
  readonly blocks: number;
  /** The bytes of the hash tables themselves, and of the indexes that keep their keys sorted. */
  readonly index: number;
  /** The remaining memory of the arena allocator: free blocks and allocation bitmaps. */
  readonly chunks: number;
}

export interface MemoryFigures {
  /**
   * The growth in memory usage from storing the keys. This field counts the heap plus buffers, and the next two count
   * the heap alone and resident memory.
   */
  readonly usedBytes: number;
  readonly heapBytes: number;
  readonly residentBytes: number;
  readonly parts: TableParts | null;
  readonly longestPutMs: number | null;
  readonly fillPauses: Pauses | null;
  readonly mixPauses: Pauses | null;
  readonly mixPerSecond: number;
}

export async function measureMemory(subject: Subject, keys: number, seconds: number): Promise<MemoryFigures> {
  const { pauses } = subject;
  const before = await subject.usage();
  await pauses?.begin();
  const longestPutMs = await subject.fill(keys);
  const fillPauses = (await pauses?.end()) ?? null;
  const after = await subject.usage();
  await pauses?.begin();
  const operations = await subject.mix(keys, seconds);
  const mixPauses = (await pauses?.end()) ?? null;
  const heapBytes = after.heapBytes - before.heapBytes;
  return {
    usedBytes: heapBytes + after.arrayBufferBytes - before.arrayBufferBytes,
    heapBytes,
    residentBytes: after.residentBytes - before.residentBytes,
    parts: subject.parts?.(keys) ?? null,
    longestPutMs,
    fillPauses,
    mixPauses,
    mixPerSecond: operations / seconds,
  };
}

/** The workload of alternating gets and puts reads the clock once per this many operations. */
const BATCH = 1000;

export function inProcess(keyspace: Keyspace): Subject {
  const key = keyspace.bytes(KEY_BYTES);
  const value = keyspace.bytes(VALUE_BYTES);
  return {
    usage: settledUsage,
    pauses: new GcWatch(),
    fill: async (keys) => {
      let longestPutMs = 0;
      for (let index = 0; index < keys; index++) {
        writeKey(key, 0, index);
        writeValue(value, 0, index);
        const beginMs = performance.now();
        keyspace.put(key, 0, value, 0);
        longestPutMs = Math.max(longestPutMs, performance.now() - beginMs);
      }
      return longestPutMs;
    },
    mix: async (keys, seconds) => {
      const endMs = performance.now() + seconds * 1000;
      const next = scatteredKeys(keys);
      let operations = 0;
      do {
        for (let i = 0; i < BATCH; i += 2) {
          const index = next();
          writeKey(key, 0, index);
          if (!keyspace.get(key, 0, value) || readU32(value, VALUE_BYTES - 4) !== index)
            throw new Error('a wrong value');
          keyspace.put(key, 0, value, 0);
        }
        operations += BATCH;
        await turn();
      } while (performance.now() < endMs);
      return operations;
    },
    ...(keyspace instanceof TableKeyspace ? { parts: (keys: number) => partsOf(keyspace, keys) } : {}),
  };
}

function partsOf({ arena, indexBytes }: TableKeyspace, keys: number): TableParts {
  const data = keys * (KEY_BYTES + VALUE_BYTES);
  const blocks = arena.usedBytes - arena.orderBytes - data;
  return { data, blocks, index: indexBytes, chunks: arena.reservedBytes - arena.usedBytes };
}

/** Returns a generator of reproducible pseudo-random numbers below `keys`. */
function scatteredKeys(keys: number): () => number {
  let state = 1;
  return () => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return state % keys;
  };
}

const PORT = 27_100;
/** The numbers of requests in flight while the server is filled with keys, and while gets and puts alternate. */
const FILL_LOOPS = 512;
const MIX_LOOPS = 64;
/** The number of keys written to warm up a node, so that its one-time allocations do not count as memory per key. */
const WARM_UP_KEYS = 1024;
const WARM_UP_PUTS: number = 16 * WARM_UP_KEYS;
/** The interval between memory readings. Redis updates its statistics every 100 ms and rehashes incrementally. */
const LOOK_MS = 300;
const SETTLED_BYTES = 4096;

export async function node(stack: AsyncDisposableStack): Promise<Subject> {
  const execArgv = [...settlingArgs, agentArg];
  const cluster = stack.use(
    await startBuiltCluster({ port: PORT, nodes: 1, execArgv, args: ['--log-level', 'error'] }),
  );
  const client = stack.use(await cluster.connect({ timeoutMs: 60_000 }));
  const process = cluster.node(0);
  const last = 2 ** 32 - 1;
  await runLoops({ loops: FILL_LOOPS, count: WARM_UP_PUTS }, (i) =>
    client.put(keyOf(last - (i % WARM_UP_KEYS)), valueFor(i)),
  );
  return {
    ...through(client),
    usage: () => process.ask<Usage>('memory'),
    pauses: { begin: () => process.ask('begin pauses'), end: () => process.ask<Pauses>('end pauses') },
  };
}

export async function redis(stack: AsyncDisposableStack): Promise<Subject> {
  const server = stack.use(await RedisServer.start());
  const used = (): Promise<number> => server.infoField('memory', 'used_memory');
  return {
    ...through({ get: (key) => server.client.get(key), put: (key, value) => server.client.set(key, value) }),
    usage: async () => {
      let [before, now] = [Number.NaN, await used()];
      while (!(Math.abs(now - before) <= SETTLED_BYTES)) {
        await delay(LOOK_MS);
        [before, now] = [now, await used()];
      }
      return {
        heapBytes: 0,
        arrayBufferBytes: now,
        residentBytes: await server.infoField('memory', 'used_memory_rss'),
      };
    },
    pauses: null,
  };
}

function through(client: Pick<Store, 'get' | 'put'>): Pick<Subject, 'fill' | 'mix'> {
  return {
    /** Stores the keys with many puts in flight, and returns the latency of the slowest put in milliseconds. */
    fill: async (keys) => {
      let longestMs = 0;
      await runLoops({ loops: FILL_LOOPS, count: keys }, async (index) => {
        const beginMs = performance.now();
        await client.put(keyOf(index), valueFor(index));
        longestMs = Math.max(longestMs, performance.now() - beginMs);
      });
      return longestMs;
    },
    mix: async (keys, seconds) => {
      const next = scatteredKeys(keys);
      const pairs = await runLoops({ loops: MIX_LOOPS, durationMs: seconds * 1000 }, async () => {
        const index = next();
        const value = await client.get(keyOf(index));
        if (value !== valueFor(index)) throw new Error('a wrong value');
        await client.put(keyOf(index), value);
      });
      return 2 * pairs;
    },
  };
}

function keyOf(index: number): string {
  const key = Buffer.alloc(KEY_BYTES);
  writeKey(key, 0, index);
  return key.toString('latin1');
}

/** Returns a 64-character value that repeats `index` in hexadecimal. */
function valueFor(index: number): string {
  const value = Buffer.alloc(VALUE_BYTES / 2);
  for (let at = 0; at < value.length; at += 4) value.writeUInt32BE(index, at);
  return value.toString('hex');
}
