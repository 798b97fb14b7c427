/**
 * Adapts a keyval node or redis-server for the memory benchmark. The server runs in a separate process, and is filled
 * and queried through its client.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { startBuiltCluster } from '../../../cluster/cluster.ts';
import { runLoops } from '../../../load.ts';
import { RedisServer } from '../../../redis.ts';
import { KEY_BYTES, VALUE_BYTES, writeKey } from '../data.ts';
import { agentArg, type Pauses, settlingArgs, type Usage } from './gc-watch.ts';
import { scatteredKeys } from './in-process.ts';
import type { Subject } from './subject.ts';

const PORT = 27_100;
/** The numbers of requests in flight while the server is filled, and in the mixed workload. */
const FILL_LOOPS = 512;
const MIX_LOOPS = 64;
/** These keys are written repeatedly before the baseline is taken, so that a node's fixed allocations are excluded. */
const WARM_UP_KEYS = 1024;
const WARM_UP_PUTS: number = 16 * WARM_UP_KEYS;
/** The interval between memory readings. Redis updates its statistics every 100 ms and rehashes incrementally. */
const LOOK_MS = 300;
const SETTLED_BYTES = 4096;

interface Client {
  get(key: string): Promise<string | null>;
  put(key: string, value: string): Promise<unknown>;
}

export async function node(stack: AsyncDisposableStack): Promise<Subject> {
  const execArgv = [...settlingArgs, agentArg];
  const cluster = stack.use(
    await startBuiltCluster({ port: PORT, nodes: 1, execArgv, args: ['--log-level', 'error'] }),
  );
  const client = stack.use(await cluster.connect({ timeoutMs: 60_000 }));
  const [process] = cluster.nodes as [(typeof cluster.nodes)[number]];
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
  const used = (): Promise<number> => server.fact('memory', 'used_memory');
  return {
    ...through({ get: (key) => server.client.get(key), put: (key, value) => server.client.set(key, value) }),
    usage: async () => {
      let [before, now] = [Number.NaN, await used()];
      while (!(Math.abs(now - before) <= SETTLED_BYTES)) {
        await delay(LOOK_MS);
        [before, now] = [now, await used()];
      }
      return { heapBytes: 0, arrayBufferBytes: now, residentBytes: await server.fact('memory', 'used_memory_rss') };
    },
    pauses: null,
  };
}

function through(client: Client): Pick<Subject, 'fill' | 'mix'> {
  return {
    /** Returns the longest latency of a put, with many puts in flight. */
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
