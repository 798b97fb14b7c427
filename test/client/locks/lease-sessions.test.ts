// L18: the sessions for other lease lengths, and the cluster's lease limit, on a simulated cluster.
import { grantorWaitMs } from '../../../src/base/clock-drift.ts';
import type { Client } from '../../../src/client/client.ts';
import type { ConnectOptions } from '../../../src/client/input/options.ts';
import { IDLE_PERIOD_MS } from '../../../src/client/locks/lease-sessions.ts';
import { defaultSettings } from '../../../src/node/settings.ts';
import { type Setup, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const SESSIONS_MAX = 16;
const IDLE_MS = 3 * IDLE_PERIOD_MS;

function withLimit(maxLeaseMs: number, nodes = 1): Setup {
  return { nodes, clusterMap: { ...defaultSettings, maxLeaseMs, isNew: true } };
}

function newClient({ sim }: StoredCluster, options: ConnectOptions = {}): Client {
  return sim.addClient({ timeoutMs: 20_000, ...options }).client;
}

function connections({ sim }: StoredCluster): number {
  return [...sim.network.ends].filter(({ process }) => process.name.startsWith('c')).length;
}

function sessions({ primary }: StoredCluster): number {
  return primary.node?.context.primaries[0]?.state.attachments.size ?? Number.NaN;
}

/** Returns the lease that the cluster applies to each held lock, by key. */
async function leases(client: Client): Promise<Map<string, number>> {
  const { locks } = await client.admin().locks({ limit: 1000 });
  return new Map(locks.map(({ key, holders }) => [String(key), holders[0]?.leaseMs ?? Number.NaN]));
}

/** Holds six locks with distinct leases, so that further leases are rounded. */
async function useExactSessions(client: Client): Promise<void> {
  for (let index = 1; index <= 6; index += 1) await client.lock(`exact${index}`, { leaseMs: 1000 + index });
}

scenario(
  'a client opens only a few sessions for 300 sequential locks with different lease durations',
  withLimit(60_000),
  async (t, c) => {
    const client = newClient(c);
    await client.put('key', 'value');
    for (let index = 0; index < 300; index += 1) await client.lock('job', { leaseMs: 3000 + index }, () => undefined);
    t.deepEqual(
      [connections(c), sessions(c)],
      [8, 8],
      'the main session, six with exact leases and one with a rounded lease',
    );
    await c.sleep(IDLE_MS);
    t.deepEqual([connections(c), sessions(c)], [1, 1]);
    await client.lock('job', { leaseMs: 3299 });
    t.is((await leases(client)).get('job'), 3299, 'leases are exact again');
  },
);

scenario(
  'a client that uses many different lease durations rounds each one up by less than a factor of two',
  withLimit(60_000),
  async (t, c) => {
    const client = newClient(c);
    const requested = Array.from({ length: 130 }, (_, index) => Math.round(100 * 600 ** (((index * 37) % 130) / 129)));
    const locks = await Promise.all(requested.map((leaseMs) => client.lock(`${leaseMs}`, { leaseMs })));
    t.true(connections(c) <= 1 + SESSIONS_MAX && sessions(c) <= 1 + SESSIONS_MAX);
    await c.sleep(IDLE_MS);
    t.true(locks.every(({ held }) => held));
    const applied = await leases(client);
    for (const leaseMs of requested) {
      const appliedMs = applied.get(`${leaseMs}`) as number;
      t.true(appliedMs >= leaseMs && appliedMs < 2 * leaseMs, `${leaseMs} ms became ${appliedMs} ms`);
    }
    await Promise.all(locks.map((lock) => lock.release()));
    await c.sleep(IDLE_MS);
    t.is(connections(c), 1);
  },
);

scenario(
  'a lock with renew: false expires after the requested leaseMs, even if the client acquired it in a session with a longer lease',
  withLimit(60_000),
  async (t, c) => {
    const client = newClient(c);
    await useExactSessions(client);
    const lock = await client.lock('job', { leaseMs: 4500, renew: false });
    t.is((await leases(client)).get('job'), 8000);
    await c.sleep(3000);
    lock.extend();
    await c.sleep(4000);
    t.true(lock.held);
    await c.sleep(1500);
    t.false(lock.held);
    t.not(await newClient(c).tryLock('job'), null);
  },
);

scenario(
  'a session with a waiting lock request is not closed as idle, even across a failover',
  withLimit(60_000, 3),
  async (t, c) => {
    const client = newClient(c);
    const blocker = await newClient(c).lock('job');
    const waiting = client.lock('job', { leaseMs: 7000 });
    await c.sleep(IDLE_MS);
    c.kill([c.primary]);
    await c.sleep(IDLE_MS);
    await blocker.release();
    t.true((await waiting).held);
  },
);

scenario(
  'an expired lock cannot be acquired during its lock-delay (delayMs), even after its session closes',
  withLimit(60_000),
  async (t, c) => {
    await newClient(c).lock('job', { leaseMs: 1000, renew: false, delayMs: 40_000 });
    await c.sleep(IDLE_MS + 5000);
    t.is(sessions(c), 0);
    t.is(await newClient(c).tryLock('job'), null);
  },
);

scenario("the default lease is shortened to the cluster's maximum lease duration", withLimit(1000), async (t, c) => {
  const { client, process } = c.sim.addClient();
  const [lock] = await Promise.all([client.lock('job'), client.put('key', 'value')]);
  await c.sleep(5000);
  t.true(lock.held);
  t.is((await leases(client)).get('job'), 1000);
  c.sim.network.cut(process.host, c.primary.host);
  await c.sleep(grantorWaitMs(1000));
  t.false(lock.held, 'the client applies the shorter lease');
});

scenario("a client's first call fails if its leaseMs exceeds the cluster's maximum", withLimit(5000), async (t, c) => {
  const rejection = (leaseMs: number): object => ({
    code: 'KV_BAD_REQUEST',
    message: new RegExp(`^a lease of ${leaseMs} ms is above the cluster's limit of 5000 ms.*--max-lease.*leaseMs`),
  });
  await t.throwsAsync(newClient(c, { leaseMs: 30_000 }).get('key'), rejection(30_000));
  await t.throwsAsync(newClient(c, { leaseMs: 30_000 }).put('key', 'value'), rejection(30_000));
  await t.throwsAsync(newClient(c, { leaseMs: 10_000 }).lock('job'), rejection(10_000));
  for (const leaseMs of [5001, 10_000, 60_000])
    await t.throwsAsync(newClient(c).lock('job', { leaseMs }), rejection(leaseMs));
  const client = newClient(c);
  await useExactSessions(client);
  await t.throwsAsync(client.lock('job', { leaseMs: 6000 }), rejection(6000));
  await client.lock('job', { leaseMs: 4500 });
  t.is((await leases(client)).get('job'), 5000, 'rounding stops at the limit');
});
