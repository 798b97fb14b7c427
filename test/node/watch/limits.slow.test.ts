/** The limits for watches on a simulated cluster: the reserve of a full node, closed watches and users' shares (C7, C32). */
import type { Client } from '../../../src/client/client.ts';
import type { Watch } from '../../../src/client/watch/watch.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { feedOf, handOver, nodeOf, rebuild, replicaVerdicts, stateOf, synced } from '../support/coordination.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

const MIB = 2 ** 20;
const [GREEDY, OTHER] = [1, 2];
/** This many ranges of the greatest length fit the limit of a partition. */
const LONG_RANGES = 64;

/** Starts a watch for a user and keeps reading it. Returns the watch once it is synced, or else the error code. */
function open(client: Client, owner: number, prefix: string): Promise<Watch | string> {
  const watch = client.watchFor(owner, { prefix });
  return new Promise((resolve) => {
    const read = async (): Promise<void> => {
      for await (const { type } of watch) if (type === 'synced') resolve(watch);
    };
    read().catch(({ code }: KeyvalError) => resolve(code));
  });
}

/** Opens watches until one is rejected. */
async function openAll(client: Client, owner: number, length: number): Promise<{ watches: Watch[]; code: string }> {
  const watches: Watch[] = [];
  for (;;) {
    const watch = await open(client, owner, `${owner}/${watches.length}/`.padEnd(length));
    if (typeof watch === 'string') return { watches, code: watch };
    watches.push(watch);
  }
}

async function fill(c: StoredCluster): Promise<void> {
  let keys = 0;
  for (const bytes of [20_000, 1000, 1000, 10]) {
    // Trimming the log frees memory.
    await c.sleep(1000);
    try {
      for (; ; keys += 1) await c.client.put(`filler/${keys}`, 'x'.repeat(bytes));
    } catch (error) {
      if (!(error instanceof KeyvalError) || error.code !== 'KV_OUT_OF_MEMORY') throw error;
    }
  }
}

scenario(
  'C7: a client can still start a watch, a local copy of a key prefix (`mirror()`) or a subscription when the cluster is at its memory limit',
  { memoryBytesMax: MIB },
  async (t, c) => {
    const { client } = c;
    await client.put('app/a', '1');
    await client.put('app/b', '2');
    await fill(c);
    const watch = await synced(c, { prefix: 'app/' });
    const mirror = await client.mirror('app');
    const news = await client.subscribe({ channel: 'news'.repeat(500) });
    await client.publish('news'.repeat(500), 'full');
    t.like((await news[Symbol.asyncIterator]().next()).value, { value: 'full' });
    c.kill([c.primary]);
    await client.delete('app/a');
    await mirror.sync();
    t.deepEqual([...mirror], [['app/b', '2']]);
    t.false((await watch.through('delete app/a')).includes('reset lagged'));
    t.is((await client.mirror('app/b')).size, 1);
  },
);

scenario(
  'C32: one user cannot take all of the memory that is set aside for watches',
  { memoryBytesMax: MIB },
  async (t, c) => {
    const { client } = c.sim.addClient();
    await fill(c);
    const { watches, code } = await openAll(client, GREEDY, 1000);
    t.is(code, 'KV_OUT_OF_MEMORY');
    t.true(watches.length * 1000 > 0.03 * MIB && watches.length * 1000 < 0.05 * MIB, `${watches.length} watches`);
    t.is(typeof (await open(client, OTHER, 'other/'.padEnd(1000))), 'object');
    for (const watch of watches) await watch.close();
    t.is(typeof (await open(client, GREEDY, 'again/'.padEnd(1000))), 'object');
  },
);

scenario(
  'C32: a node at its memory limit still accepts a new watch even if another user opened many watches before the memory filled up',
  { memoryBytesMax: MIB },
  async (t, c) => {
    const { client } = c.sim.addClient();
    for (let index = 0; index < 10; index += 1) await open(client, GREEDY, `${index}`.padEnd(4000));
    await fill(c);
    t.is(typeof (await open(client, OTHER, 'other/'.padEnd(2000))), 'object');
  },
);

scenario(
  "C32: one user at a partition's watch limit does not block other users, even after the primary changes",
  { memoryBytesMax: 80 * MIB },
  async (t, c) => {
    const { client } = c.sim.addClient();
    const { watches, code } = await openAll(client, GREEDY, 65_535);
    t.deepEqual([watches.length, code], [LONG_RANGES, 'KV_OVERLOADED']);
    const message = /could not start within 200 ms: partition 0 already has 4194240 bytes of watched keys and prefixes/;
    await t.throwsAsync(
      client
        .watchFor(GREEDY, { prefix: 'x'.repeat(100), timeoutMs: 200 })
        [Symbol.asyncIterator]()
        .next(),
      { message },
    );
    const [backup] = c.backups;
    await rebuild(c, backup);
    await handOver(c, backup);
    t.is(stateOf(backup).feeds.counts.heldBy(GREEDY), LONG_RANGES);
    t.is(await open(client, GREEDY, 'more/'.padEnd(65_535)), 'KV_OVERLOADED');
    t.is(typeof (await open(client, OTHER, 'other/'.padEnd(65_535))), 'object');
    t.deepEqual(await replicaVerdicts(c), ['same']);
  },
);

scenario(
  "C32: one user at a node's limit of pending watch requests does not block other users' watches",
  { memoryBytesMax: MIB },
  async (t, c) => {
    const { client } = c.sim.addClient();
    const { polls } = nodeOf(c.primary).dataPlane;
    let count = 0;
    while (typeof (await open(client, GREEDY, 'same/')) === 'object' && count < 200) count += 1;
    t.true(polls.size >= 100 && polls.size < 110, `${polls.size} polls`);
    const watch = (await open(client, OTHER, 'other/')) as Watch;
    await c.sleep(3000);
    t.true(watch.isSynced);
  },
);

scenario(
  "C7: when a user reaches the limit on watches, the node makes room by discarding the changes that it had retained for that user's closed watches",
  { nodes: 1, memoryBytesMax: 80 * MIB },
  async (t, c) => {
    const { client } = c.sim.addClient();
    const other = (await open(client, OTHER, 'other/')) as Watch;
    const prefixOf = (index: number): string => `${index}/`.padEnd(65_000);
    const kept = await open(client, GREEDY, prefixOf(0));
    await other.close();
    for (let index = 1; index <= LONG_RANGES + 10; index += 1)
      await ((await open(client, GREEDY, prefixOf(index))) as Watch).close();
    t.true(stateOf(c.primary).feeds.size <= LONG_RANGES + 1);
    t.not(feedOf(c.primary, 'other/'), null);
    t.not(feedOf(c.primary, prefixOf(0)), null);
    t.true((kept as Watch).isSynced);
  },
);

scenario(
  'C7: the ranges of one partition may fill the reserve for feeds',
  { memoryBytesMax: 100 * MIB },
  async (t, c) => {
    const { watches, code } = await openAll(c.sim.addClient().client, GREEDY, 65_535);
    t.deepEqual([watches.length, code], [80, 'KV_OVERLOADED']);
  },
);
