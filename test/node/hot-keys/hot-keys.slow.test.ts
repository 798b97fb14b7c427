// Cached copies of hot keys on other nodes (holders), in a simulated cluster.
import type { Client } from '../../../src/client/client.ts';
import { User } from '../../../src/node/access/user.ts';
import { metricsText } from '../../../src/node/admin/metrics-text.ts';
import type { Node } from '../../../src/node/node.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { holdersIn, hotKeysAt, nearClient, readFor, readsAt } from '../support/readers.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

const HOT = { hot: { hotReads: 40 } };
/** The holders are not replicas, so writes continue without them. */
const APART = { ...HOT, replicas: 1 };

/** Returns a client that has just learned that two more nodes cache 'a'. */
async function spread(c: StoredCluster): Promise<Client> {
  await c.client.put('a', 'old');
  await readFor(c, c.sim.addClient({ reads: 'cached' }).client, 3500);
  const { client } = c.sim.addClient({ reads: 'cached' });
  await client.ping();
  await client.get('a');
  return client;
}

async function valuesOf(client: Client, reads: 'cached' | 'lease' | 'strict' = 'cached'): Promise<unknown[]> {
  return [...new Set(await client.getMany(Array(30).fill('a'), { reads }))].sort();
}

function deafen(c: StoredCluster): Seat {
  const holder = holdersIn(c).find(({ node, address }) => node?.controlStatus().leader !== address) as Seat;
  c.sim.network.cut(c.primary.host, holder.host);
  return holder;
}

scenario(
  'P5: the number of nodes that cache a hot key doubles each second while it is read',
  { ...HOT, nodes: 6 },
  async (t, c) => {
    const { client } = c.sim.addClient({ reads: 'cached' });
    const counts = new Set<number>();
    for (let step = 0; step < 12; step += 1) {
      counts.add(holdersIn(c).length);
      await readFor(c, client, 500);
    }
    t.deepEqual([...counts], [0, 1, 2, 4, 5]);
    const before = c.seats.map((seat) => readsAt([seat]));
    await readFor(c, client, 2000);
    for (const seat of c.seats) t.true(readsAt([seat]) - (before[seat.index] as number) > 100, seat.host);
    await c.sleep(8000);
    t.is(holdersIn(c).length, 5);
    await c.sleep(8000);
    for (const seat of c.seats) t.is(hotKeysAt(seat).bytes, 0);
  },
);

scenario(
  'P4: a key that is read less often than the --hot-reads threshold is not cached on other nodes',
  {},
  async (t, c) => {
    await spread(c);
    t.is(holdersIn(c).length, 0);
    t.deepEqual(hotKeysAt(c.primary).mostRead, []);
  },
);

scenario(
  'P1, P2: a write does not wait for a disconnected node that caches the key, and the stale copy expires',
  APART,
  async (t, c) => {
    const client = await spread(c);
    const holder = deafen(c);
    t.false(await c.waits(c.client.put('a', 'new')));
    await c.sleep(100);
    const entries = await Promise.all(Array.from({ length: 30 }, () => client.getEntry('a')));
    const old = entries.filter((entry) => entry?.value === 'old');
    t.true(old.length > 0 && old.every((entry) => (entry?.staleMs as number) >= 100));
    t.deepEqual([await valuesOf(client, 'lease'), await valuesOf(client, 'strict')], [['new'], ['new']]);
    await c.sleep(780);
    const before = readsAt([holder]);
    t.deepEqual(await valuesOf(client), ['new']);
    t.true(readsAt([holder]) > before);
  },
);

scenario(
  "P2: a node's cached copy of a hot key expires early if that node's wall clock jumps ahead",
  APART,
  async (t, c) => {
    const client = await spread(c);
    deafen(c).machine.jump(5000);
    await c.client.put('a', 'new');
    await c.sleep(20);
    t.deepEqual(await valuesOf(client), ['new']);
  },
);

scenario(
  "P1: a client rejects a cached copy of a hot key that is older than the client's own write",
  APART,
  async (t, c) => {
    const client = await spread(c);
    deafen(c);
    await client.delete('a');
    for (let round = 0; round < 3; round += 1) t.deepEqual(await valuesOf(client), [null]);
  },
);

scenario(
  'P1: after acquiring a lock, a client rejects cached copies of a hot key that are older than the lock',
  APART,
  async (t, c) => {
    const client = await spread(c);
    deafen(c);
    await c.client.put('a', 'new');
    await client.lock('guard');
    for (let round = 0; round < 3; round += 1) t.deepEqual(await valuesOf(client), ['new']);
  },
);

scenario('P5: a client stops sending reads to a caching node that is frozen', APART, async (t, c) => {
  const client = await spread(c);
  deafen(c).process?.pause();
  t.false(await c.waits(valuesOf(client)));
  t.deepEqual(await Promise.race([valuesOf(client), c.sleep(50)]), ['old']);
});

scenario('P3: after a failover, the nodes that cache a hot key fetch it from the new primary', HOT, async (t, c) => {
  const client = await spread(c);
  c.kill([c.primary]);
  await c.client.put('a', 'new');
  await c.sleep(1000);
  const { borrower } = hotKeysAt(c.backups[0]);
  const { served } = borrower;
  for (let round = 0; round < 2; round += 1) t.deepEqual(await valuesOf(client), ['new']);
  t.true(borrower.served > served);
  t.is(hotKeysAt(c.primary).borrower.bytes, 0);
});

scenario(
  'P6: a node that is short of memory caches no hot key',
  { ...APART, memoryBytesMax: 2 ** 24 },
  async (t, c) => {
    const [short, other] = c.seats.filter((seat) => seat !== c.primary) as [Seat, Seat];
    const { arena, memory } = (short.node as Node).context;
    memory.measure([], 0.95 * 2 ** 24 + arena.usedBytes);
    memory.isDue = (): boolean => false;
    t.deepEqual(await valuesOf(await spread(c)), ['old']);
    t.is(hotKeysAt(short).bytes, 0);
    t.true(hotKeysAt(other).bytes > 0);
  },
);

scenario(
  '`--hot-copy 0` disables the caching of hot keys on both nodes and clients',
  { hot: { hotReads: 40, hotCopyMs: 0 } },
  async (t, c) => {
    await spread(c);
    await nearClient(c);
    t.deepEqual(hotKeysAt(c.primary).lender.lent, { node: 0, client: 0 });
  },
);

scenario('status shows a hot key only to users with permission to read it', HOT, async (t, c) => {
  await readFor(c, c.client, 2500, 'pay/\u001b[2J\n');
  const node = c.primary.node as Node;
  const told = (prefix: string): unknown => JSON.parse(node.status(new User('anna', { read: [prefix] }))).hot;
  t.like(told('pay/'), [{ key: 'pay/\ufffd[2J\ufffd', role: 'primary', nodes: 0 }]);
  t.is(told('shop/'), undefined);
  t.regex(metricsText(node), /^keyval_hot_keys 1$/m);
  t.notRegex(metricsText(node), /pay\//);
});
