/** The cases ("rows") of the growth benchmark that run real clients against a real node. */

import { equal, ok } from 'node:assert/strict';
import { once } from 'node:events';
import { parseAddress } from '../../../src/base/address.ts';
import type { Address } from '../../../src/base/ports.ts';
import { Client } from '../../../src/client/client.ts';
import { waitForFirstConnection } from '../../../src/client/first-connection.ts';
import { connect, systemPorts } from '../../../src/client/index.ts';
import { type ConnectOptions, clientSettings } from '../../../src/client/input/options.ts';
import type { Lock } from '../../../src/client/locks/lock.ts';
import { inBatches } from '../../load.ts';
import { countdown, keysOf, type Row } from './row.ts';

/** Long enough that no deadline or lease expires on a busy machine. */
const PATIENT: ConnectOptions = { timeoutMs: 60_000, leaseMs: 60_000 };

interface Scene {
  readonly kv: Client;
  readonly other: Client;
  readonly keys: readonly string[];
  readonly endpoint: string;
  peak(): Promise<void>;
}

/** Returns a row whose work gets two clients and as many keys as its size. */
function row(about: string, size: number, run: (scene: Scene) => Promise<void>, options: ConnectOptions = {}): Row {
  const prepare: Row['prepare'] = async (count, endpoint) => {
    const kv = await connect(endpoint, { ...PATIENT, ...options });
    const other = await connect(endpoint, PATIENT);
    const keys = keysOf(count);
    return {
      run: (peak) => run({ kv, other, keys, endpoint, peak }),
      close: async () => void (await Promise.all([kv.close(), other.close()])),
    };
  };
  return { about, size, prepare };
}

async function releaseAll(locks: readonly Lock[]): Promise<void> {
  await inWaves(locks, (lock) => lock.release({ confirm: true }));
}

/**
 * Calls `call` for each item, with at most 1,000 calls in flight. Rows about held locks use it so that only the number of locks
 * grows. The `signal` row measures a growing number of calls in flight.
 */
function inWaves<T, R>(items: readonly T[], call: (item: T) => Promise<R>): Promise<R[]> {
  return inBatches(items.length, 1000, (index) => call(items[index] as T));
}

/** Measures the memory while `call` is in flight. */
async function inFlight<T>(call: Promise<T>, peak: Scene['peak']): Promise<T> {
  await peak();
  return call;
}

export const clientRows: Readonly<Record<string, Row>> = {
  'get-many': row('keys in `getMany`', 1000, async ({ kv, keys, peak }) => {
    equal((await inFlight(kv.getMany(keys), peak)).length, keys.length);
  }),

  batch: row('puts in `batch`', 1000, async ({ kv, keys, peak }) => {
    const results = await inFlight(kv.batch(keys.map((key) => ({ put: key, value: key }))), peak);
    ok(results.every((result) => result.ok));
  }),

  'delete-many': row('keys in `deleteMany`, after their puts', 1000, async ({ kv, keys, peak }) => {
    await Promise.all(keys.map((key) => kv.put(key, key)));
    ok((await inFlight(kv.deleteMany(keys), peak)).every((existed) => existed));
  }),

  signal: row('calls that share a signal', 1000, async ({ kv, keys, peak }) => {
    const { signal } = new AbortController();
    await inFlight(Promise.all(keys.map((key) => kv.get(key, { signal }))), peak);
  }),

  group: row('keys in one lock', 200, async ({ kv, keys, peak }) => {
    const group = await kv.lock(keys, { signal: new AbortController().signal });
    await peak();
    await group.release({ confirm: true });
  }),

  're-entry': row('keys of a group, each re-entered', 200, ({ kv, keys, peak }) =>
    kv.withLock(keys, async (group) => {
      for (const key of keys) await kv.withLock(key, { fetch: false, signal: group.signal }, () => group.assertHeld());
      await peak();
    }),
  ),

  held: row('locks held', 1000, async ({ kv, keys, peak }) => {
    const locks = await inWaves(keys, (key) => kv.lock(key));
    await peak();
    await releaseAll(locks);
  }),

  fenced: row('locks held, each fencing a write by token', 1000, async ({ kv, keys, peak }) => {
    const locks = await inWaves(keys, (key) => kv.lock(key, { leaseMs: 50_000 }));
    await inWaves(locks, ({ key, token }) => kv.put(key, 'value', { fence: { key, token } }));
    await peak();
    await releaseAll(locks);
  }),

  expiring: row('locks that expire one by one', 500, async ({ kv, keys, peak }) => {
    const locks = await Promise.all(keys.map((key) => kv.lock(key, { renew: false })));
    await peak();
    for (const [index, lock] of locks.entries()) lock.extend(100 + Math.floor(index / 10));
    await Promise.all(locks.map(({ signal }) => signal.aborted || once(signal, 'abort')));
  }),

  close: row('locks released by `close`', 1000, async ({ other, keys, endpoint, peak }) => {
    const kv = await connect(endpoint, { ...PATIENT, renewal: 'main' });
    await inWaves(keys, (key) => kv.lock(key));
    await peak();
    await kv.close();
    await releaseAll([await other.lock(keys.at(-1) as string)]);
  }),

  waiters: row('waiters for one lock', 200, async ({ kv, other, keys, peak }) => {
    const first = await other.lock('contended');
    const turns = Promise.all(keys.map(async () => (await kv.lock('contended')).release()));
    await kv.put('contended', 'the waits are queued before this write');
    await peak();
    await first.release();
    await turns;
  }),

  leases: row('lease lengths, held together', 500, async ({ kv, keys, peak }) => {
    const leaseOf = (index: number): number => 10_000 + Math.floor((index * 50_000) / keys.length);
    const locks = await Promise.all(keys.map((key, index) => kv.lock(key, { leaseMs: leaseOf(index) })));
    await peak();
    await releaseAll(locks);
  }),

  listeners: row('locks with a `wanted` listener that fires', 500, async ({ kv, other, keys, peak }) => {
    const locks = await inWaves(keys, (key) => kv.lock(key));
    const { tick, done } = countdown(keys.length);
    for (const lock of locks) lock.on('wanted', tick);
    const next = Promise.all(keys.map((key) => other.lock(key)));
    await done;
    await peak();
    await releaseAll(locks);
    await releaseAll(await next);
  }),

  vine: row('Vine subscriptions', 200, async ({ kv: { vine }, keys, peak }) => {
    const value = performance.now();
    const { tick, done } = countdown(keys.length);
    for (const key of keys) vine.on('data', key, (heard) => heard === value && tick());
    await vine.ready();
    await peak();
    for (const key of keys) vine.set(key, value);
    await done;
    for (const key of keys) vine.off('data', key);
  }),

  'near-cache': row(
    'near-cache entries',
    1000,
    async ({ kv, keys, peak }) => {
      await Promise.all(keys.map((key) => kv.put(key, key)));
      // A key is cached by its third read.
      for (let read = 0; read < 4; read += 1) await kv.getMany(keys);
      await peak();
    },
    { nearCache: { keys: 100_000 } },
  ),

  endpoints: row('endpoints in `connect`', 20, async ({ keys, endpoint, peak }) => {
    // Each name gets its own connection, and all of them lead to the row's node.
    const ports = systemPorts();
    const address = parseAddress(endpoint) as Address;
    const transport: typeof ports.transport = { connect: (_, ...rest) => ports.transport.connect(address, ...rest) };
    const names = keys.map((_, index) => `node${index}.invalid`);
    await using kv = new Client(clientSettings<string>(names, PATIENT, 'growth'), { ...ports, transport });
    await inFlight(waitForFirstConnection(kv, { connectTimeoutMs: 60_000 }, undefined), peak);
    await kv.get('key');
  }),
};
