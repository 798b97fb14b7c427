/**
 * Adapts a keyval node or redis-server for the memory benchmark. The server runs in a separate process, and is filled
 * and queried through its client.
 */

import { performance } from 'node:perf_hooks';
import { setTimeout as delay } from 'node:timers/promises';
import { connect } from '../../../../src/index.ts';
import { startBuiltCluster } from '../../../cluster/cluster.ts';
import { RedisServer } from '../../../redis.ts';
import { KEY_BYTES, VALUE_BYTES, writeKey } from '../data.ts';
import { type Pauses, settlingArgs, type Usage } from './gc-watch.ts';
import { scatteredKeys } from './in-process.ts';
import type { Subject } from './subject.ts';

const PORT = 27_100;
/** Requests under way while it is filled, and in the mix. */
const FILL_LOOPS = 512;
const MIX_LOOPS = 64;
/** Put before the first look, over and over, so that what a node has once, however many keys it holds, does not count. */
const WARM_UP_KEYS = 1024;
const WARM_UP_PUTS: number = 16 * WARM_UP_KEYS;
/** redis-server looks at its own memory ten times a second, and moves to a larger table bit by bit. */
const LOOK_MS = 300;
const SETTLED_BYTES = 4096;

interface Client {
  get(key: string): Promise<string | null>;
  put(key: string, value: string): Promise<unknown>;
}

export async function node(stack: AsyncDisposableStack): Promise<Subject> {
  const agent = new URL('../../../node-agent.ts', import.meta.url).href;
  const execArgv = [...settlingArgs, `--import=${agent}`];
  const cluster = stack.use(
    await startBuiltCluster({ port: PORT, nodes: 1, execArgv, args: ['--log-level', 'error'] }),
  );
  const client = stack.use(await connect(cluster.endpoints, { timeoutMs: 60_000 }));
  const [process] = cluster.nodes as [(typeof cluster.nodes)[number]];
  const last = 2 ** 32 - 1;
  await each(WARM_UP_PUTS, (i) => client.put(keyOf(last - (i % WARM_UP_KEYS)), valueFor(i)));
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
    /** The longest time from a request to its answer, many being under way. */
    fill: async (keys) => {
      let longestMs = 0;
      await each(keys, async (index) => {
        const beginMs = performance.now();
        await client.put(keyOf(index), valueFor(index));
        longestMs = Math.max(longestMs, performance.now() - beginMs);
      });
      return longestMs;
    },
    mix: async (keys, seconds) => {
      const endMs = performance.now() + seconds * 1000;
      const next = scatteredKeys(keys);
      let operations = 0;
      const loop = async (): Promise<void> => {
        do {
          const index = next();
          const value = await client.get(keyOf(index));
          if (value !== valueFor(index)) throw new Error('a wrong value');
          await client.put(keyOf(index), value);
          operations += 2;
        } while (performance.now() < endMs);
      };
      await Promise.all(Array.from({ length: MIX_LOOPS }, loop));
      return operations;
    },
  };
}

async function each(count: number, work: (index: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  const loop = async (): Promise<void> => {
    for (let index = next++; index < count; index = next++) await work(index);
  };
  await Promise.all(Array.from({ length: FILL_LOOPS }, loop));
}

function keyOf(index: number): string {
  const key = Buffer.alloc(KEY_BYTES);
  writeKey(key, 0, index);
  return key.toString('latin1');
}

/** 64 letters: the number, as it is written to the tables, in hexadecimal digits. */
function valueFor(index: number): string {
  const value = Buffer.alloc(VALUE_BYTES / 2);
  for (let at = 0; at < value.length; at += 4) value.writeUInt32BE(index, at);
  return value.toString('hex');
}
