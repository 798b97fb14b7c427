/**
 * The cases ("rows") of the growth benchmark. A row defines one input that a user can scale, and the work that is
 * measured for it.
 */
import { equal, ok } from 'node:assert/strict';
import { once } from 'node:events';
import { parseAddress } from '../../../src/base/address.ts';
import type { Address } from '../../../src/base/ports.ts';
import { Client } from '../../../src/client/client.ts';
import { waitForFirstConnection } from '../../../src/client/first-connection.ts';
import { connect, systemPorts } from '../../../src/client/index.ts';
import { type ConnectOptions, clientSettings } from '../../../src/client/input/options.ts';
import type { Lock } from '../../../src/client/locks/lock.ts';
import { systemClock } from '../../../src/io/process/clock.ts';
import { systemCrypto } from '../../../src/io/process/random.ts';
import { Access } from '../../../src/node/access/access.ts';
import { parseUsers, type UserEntry } from '../../../src/node/access/users-document.ts';
import { defaultSettings } from '../../../src/node/settings.ts';
import { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import type { ClusterSettings } from '../../../src/testing/cluster/swarm.ts';
import { World } from '../../../src/testing/world/world.ts';
import { inBatches } from '../../load.ts';
import { SimGossip } from '../../simulate/gossip/sim-gossip.ts';

/** The work of a benchmark case for one input size. It can be run any number of times. */
export interface Job {
  /**
   * Runs the benchmarked work once. When its memory usage is highest, it calls `peak`, which measures the memory.
   * Throws if the work gives a wrong result.
   */
  run(peak: () => Promise<void>): Promise<void>;
  close?(): Promise<void>;
}

export interface Row {
  readonly about: string;
  /** The typical input size. The case is also measured at ten times this size. */
  readonly size: number;
  /**
   * Set if this benchmark case runs server code inside the benchmark process instead of using a separate node. The
   * value `member` also means that the input size is a number of cluster members, and that the costs are reported per
   * member.
   */
  readonly inProcess?: 'node' | 'member';
  /**
   * Sets up the work to be measured against the node at `endpoint`. The set-up counts towards the measured memory
   * usage, but not the CPU time.
   */
  prepare(size: number, endpoint: string): Promise<Job>;
}

function keysOf(count: number, prefix = 'key'): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}/${index}`);
}

/** Returns a function to call `count` times, and a promise that resolves after the last call. */
function countdown(count: number): { readonly tick: () => void; readonly done: Promise<void> } {
  const { promise: done, resolve } = Promise.withResolvers<void>();
  let left = count;
  const tick = (): void => {
    left -= 1;
    if (left === 0) resolve();
  };
  return { tick, done };
}

/** Client options with timeouts and leases so long that none expires, even on a busy machine. */
const PATIENT: ConnectOptions = { timeoutMs: 60_000, leaseMs: 60_000 };

interface Scene {
  readonly kv: Client;
  readonly other: Client;
  readonly keys: readonly string[];
  readonly endpoint: string;
  peak(): Promise<void>;
}

/**
 * Defines a benchmark case. Its `run` function receives two clients and a list of keys whose length is the input size.
 */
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
 * Calls `call` for each item, with at most 1,000 calls in flight. The cases that measure held locks use this function,
 * so that the number of locks grows but the number of concurrent requests does not.
 */
function inWaves<T, R>(items: readonly T[], call: (item: T) => Promise<R>): Promise<R[]> {
  return inBatches(items.length, 1000, (index) => call(items[index] as T));
}

/**
 * Calls `peak`, which measures the memory usage, while the request `call` is in flight. Returns the request's result.
 */
async function inFlight<T>(call: Promise<T>, peak: Scene['peak']): Promise<T> {
  await peak();
  return call;
}

/** The cases that run real clients against a real node. */
const clientRows: Readonly<Record<string, Row>> = {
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
    kv.lock(keys, async (group) => {
      for (const key of keys)
        await kv.lock(key, { within: group, fetch: false, signal: group.signal }, () => group.assertHeld());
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
      // The client-side cache stores a key on its third read, so the fourth read is served from the cache.
      for (let read = 0; read < 4; read += 1) await kv.getMany(keys);
      await peak();
    },
    { nearCache: { keys: 100_000 } },
  ),

  endpoints: row('endpoints in `connect`', 20, async ({ keys, endpoint, peak }) => {
    // The client opens one connection per host name. This transport directs all of them to the same node.
    const ports = systemPorts();
    const address = parseAddress(endpoint) as Address;
    const transport: typeof ports.transport = { connect: (_, ...rest) => ports.transport.connect(address, ...rest) };
    const names = keys.map((_, index) => `node${index}.invalid`);
    await using kv = new Client(clientSettings<string>(names, PATIENT, 'growth'), { ...ports, transport });
    await inFlight(waitForFirstConnection(kv, { connectTimeoutMs: 60_000 }, undefined), peak);
    await kv.get('key');
  }),
};

/**
 * Defines a benchmark case that loads a node's file of users and permissions and then reloads it. A reload also
 * compares the old and new permissions.
 */
function usersRow(about: string, size: number, usersOf: (count: number) => UserEntry[]): Row {
  const prepare: Row['prepare'] = async (count) => {
    const text = JSON.stringify({ users: usersOf(count) });
    return {
      run: async (peak) => {
        const access = new Access(Buffer.from('secret'), { crypto: systemCrypto, clock: systemClock });
        access.replace(parseUsers(text, 'users.json'));
        await peak();
        access.replace(parseUsers(text, 'users.json'));
      },
    };
  };
  return { about, size, inProcess: 'node', prepare };
}

const CLUSTER: Omit<ClusterSettings, 'nodes'> = {
  cluster: 'keyval',
  partitions: 64,
  replicas: 3,
  secret: null,
  memoryBytesMax: 0,
  connectionsMax: 1000,
  busyTurn: 4,
  timersLateMs: 1,
  diskStepMs: 0.5,
  isUpgraded: false,
  isCareful: false,
  expect: 0,
  clusterMap: defaultSettings,
  network: {
    quality: { delayMs: 0.2, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 },
    roomBytes: 2 ** 20,
    giveUpMs: 2000,
  },
};

/** The cases that run server code inside the measuring process. */
const nodeRows: Readonly<Record<string, Row>> = {
  users: usersRow('users, loaded and reloaded', 1000, (count) =>
    keysOf(count, 'app').map((prefix, index) => ({ name: `u${index}`, certificate: `u${index}`, write: [prefix] })),
  ),

  prefixes: usersRow('prefixes of a user, loaded and reloaded', 2000, (count) => [
    { name: 'app', certificate: 'app', read: keysOf(count, 'read').map((key) => `${key}/`) },
  ]),

  members: {
    about: 'cluster members, 5 idle seconds',
    size: 3,
    inProcess: 'member',
    prepare: async (nodes) => {
      const world = new World(1);
      const ignore = (): void => undefined;
      const cluster = new SimCluster(
        world,
        { ...CLUSTER, nodes },
        { started: ignore, ended: ignore, nodeError: ignore },
      );
      cluster.startAll();
      for (let second = 0; second < 5 || (second < 60 && !cluster.serving); second += 1) await world.run(1000);
      return {
        run: async (peak) => {
          await world.run(5000);
          await peak();
          ok(cluster.serving && world.breach === null, 'the simulated cluster does not serve');
        },
      };
    },
  },

  gossip: {
    about: 'gossip members, 20 seconds with one change',
    size: 20,
    inProcess: 'member',
    prepare: async (count) => {
      const sim = new SimGossip({ secret: 'secret' });
      const [writer] = await sim.grow(count);
      return {
        run: async (peak) => {
          writer?.gossip.set('key', Buffer.from(`${sim.world.nowMs}`));
          await sim.run(20_000);
          await peak();
          ok(sim.members.length === count);
        },
      };
    },
  },
};

/** All cases, keyed by the names that `--rows` accepts. */
export const rows: Readonly<Record<string, Row>> = { ...clientRows, ...nodeRows };
