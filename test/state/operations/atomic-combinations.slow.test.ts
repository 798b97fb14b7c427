/** Transactions on a simulated cluster, combined with failover, stores, a full node, strict reads and hot keys (C6). */
import type { Client } from '../../../src/client/client.ts';
import { nodeOf, replicaVerdicts, slotOf } from '../../node/support/coordination.ts';
import { holdersIn, readFor } from '../../node/support/readers.ts';
import { SHARED_THROUGH, scenario, THROUGH } from '../../node/support/stored-cluster.ts';

function putBoth(client: Client, value: string, keys: readonly string[] = ['a', 'b']): Promise<unknown> {
  return client.atomic(keys.map((put) => ({ put, value })));
}

function getBoth(client: Client): Promise<(string | null)[]> {
  return client.transaction((tx) => tx.getMany(['a', 'b']));
}

scenario(
  'C1: concurrent balance-transfer transactions each commit exactly once even if the primary is killed',
  {},
  async (t, c) => {
    await putBoth(c.client, '0');
    const first = c.primary;
    let commits = 0;
    const transfers = [1, 2, 3].map(async () => {
      const { client } = c.sim.addClient({ timeoutMs: 20_000 });
      for (let round = 0; round < 20; round += 1) {
        await client.transaction(async (tx) => {
          const [a, b] = await tx.getMany(['a', 'b']);
          tx.put('a', `${Number(a) - 1}`);
          tx.put('b', `${Number(b) + 1}`);
        });
        commits += 1;
        if (commits === 30) c.kill([first]);
      }
    });
    await Promise.all(transfers);
    t.not(c.primary.host, first.host);
    t.deepEqual(await getBoth(c.client), ['-60', '60']);
  },
);

scenario(
  'S13: a transaction fails with KV_AMBIGUOUS if the write-through store rejects any of the keys that it writes',
  { store: SHARED_THROUGH },
  async (t, c) => {
    c.sim.database.refuses = (key) => key === 'bad';
    for (const keys of [
      ['bad', 'first'],
      ['second', 'bad'],
    ])
      await t.throwsAsync(putBoth(c.client, '1', keys), { code: 'KV_AMBIGUOUS', message: /in memory only/ });
    t.deepEqual(c.storedKeys(), ['first', 'second']);
    await c.client.atomic([
      { check: 'bad', exists: true },
      { put: 'third', value: '1' },
    ]);
    let runs = 0;
    const transaction = c.client.transaction(async (tx) => {
      runs += 1;
      tx.put('first', `${await tx.get('first')}1`);
      tx.put('bad', '2');
    });
    await t.throwsAsync(transaction, { code: 'KV_AMBIGUOUS' });
    t.is(runs, 1);
  },
);

scenario(
  "S11: while a write-through store is stalled, a transaction that reads or checks a key waits until the key's latest write is persisted",
  { stores: THROUGH },
  async (t, c) => {
    const { client } = c;
    await putBoth(client, 'old', ['a', 'b', 'quiet']);
    const mend = c.suffer('stalled');
    const write = putBoth(client, 'new', ['other', 'b']);
    await c.until(() => slotOf(c.primary, 'other') >= 0);
    const read = getBoth(client);
    const conflict = client
      .atomic([
        { check: 'quiet', exists: true },
        { check: 'b', value: 'old' },
      ])
      .catch(({ code, index }) => ({ code, index }));
    t.true(await c.waits(Promise.race([write, read, conflict])));
    t.deepEqual((await client.atomic([{ get: 'quiet' }, { get: 'a' }])).values, ['old', 'old']);
    mend();
    t.deepEqual([await read, await conflict], [['old', 'new'], { code: 'KV_CONFLICT', index: 1 }]);
    await write;
  },
);

scenario(
  'C1: a node that is out of memory rejects a transaction with a put, but accepts one with only deletes',
  { memoryBytesMax: 2 ** 20 },
  async (t, c) => {
    await putBoth(c.client, 'old');
    const fill = async (): Promise<never> => {
      for (let index = 0; ; index += 1) await c.client.put(`filler/${index}`, 'x'.repeat(20_000));
    };
    await t.throwsAsync(fill, { code: 'KV_OUT_OF_MEMORY' });
    const tooLarge = c.client.atomic([{ delete: 'a' }, { put: 'b', value: 'x'.repeat(60_000) }]);
    await t.throwsAsync(tooLarge, { code: 'KV_OUT_OF_MEMORY' });
    t.deepEqual(await getBoth(c.client), ['old', 'old']);
    await c.client.atomic([{ check: 'a', value: 'old' }, { delete: 'a' }, { delete: 'b' }]);
    t.deepEqual(await getBoth(c.client), [null, null]);
    t.deepEqual(await replicaVerdicts(c), ['same']);
  },
);

scenario(
  "C3: with `reads: 'strict'`, a multi-key read waits until the backups confirm that the primary is still the primary",
  {},
  async (t, c) => {
    const { client } = c.sim.addClient({ reads: 'strict' });
    await putBoth(client, '1');
    await putBoth(c.client, '2');
    const { strictReads } = nodeOf(c.primary).dataPlane;
    const { rounds } = strictReads;
    const heal = c.cutOff(c.primary);
    const strict = getBoth(client);
    t.deepEqual(await getBoth(c.client), ['2', '2']);
    t.is(await Promise.race([strict, c.sleep(100)]), undefined);
    heal();
    t.deepEqual(await strict, ['2', '2']);
    t.true(strictReads.rounds > rounds);
  },
);

const HOT = { hot: { hotReads: 40 } };
const CHANGES: Readonly<Record<string, (client: Client) => Promise<() => Promise<unknown>>>> = {
  'a transaction that writes it after another key': async (client) => {
    await client.put('a', 'old');
    return () => client.atomic([{ put: 'b', value: 'new' }, { delete: 'a' }]);
  },
  'the removal of the key when its `register()` ends': async (client) => {
    const registration = await client.register('a', 'old');
    return () => registration.close();
  },
};

for (const [name, prepare] of Object.entries(CHANGES)) {
  scenario(`C6: nodes that cache a hot key stop serving its old value after ${name}`, HOT, async (t, c) => {
    const change = await prepare(c.client);
    const { client } = c.sim.addClient({ reads: 'cached' });
    await readFor(c, client, 3500);
    t.is(holdersIn(c).length, 2);
    await change();
    // This is far less than the lifetime of a copy.
    await c.sleep(20);
    t.deepEqual([...new Set(await client.getMany(Array(30).fill('a')))], [null]);
  });
}
