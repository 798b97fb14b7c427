// What a reply guarantees with --store-mode through.
import type { Client } from '../../../src/client/client.ts';
import { LOCAL_THROUGH, SHARED_BEHIND, SHARED_THROUGH, scenario, THROUGH } from '../support/stored-cluster.ts';

const LARGE = 'large'.repeat(60_000);

const SHOWING: Readonly<Record<string, (client: Client) => Promise<unknown>>> = {
  read: (client) => client.get('a'),
  'strict read': (client) => client.get('a', { reads: 'strict' }),
  'stale read': (client) => client.get('a', { reads: 'stale' }),
  'read of a deleted key': (client) => client.get('deleted'),
  'read of a large value': (client) => client.get('large'),
  digest: (client) => client.digest('a'),
  conflict: (client) => client.cas('a', 0n, 'other'),
  'deletion of a deleted key': (client) => client.delete('deleted'),
  scan: (client) => client.scan()[Symbol.asyncIterator]().next(),
  export: (client) => client.export()[Symbol.asyncIterator]().next(),
  'grant with a value': (client) => client.lock('a', ({ value }) => value),
};

scenario(
  'S11: no reply reveals a write before that write has reached the durable store',
  { stores: THROUGH },
  async (t, c) => {
    const { client } = c;
    for (const key of ['deleted', 'quiet']) await client.put(key, '0');
    const lock = await client.lock('released');
    const mend = c.suffer('stalled');
    const writes = [
      client.put('a', '1'),
      client.delete('deleted'),
      client.put('large', LARGE),
      client.incr('n'),
      lock.release({ value: '1' }),
    ];
    t.true(await c.waits(Promise.race(writes)));
    const answers: Record<string, unknown> = {};
    const asked = Object.entries(SHOWING).map(async ([name, ask]) => {
      answers[name] = await ask(client);
    });
    t.is(await client.get('quiet'), '0');
    t.is(await client.get('never'), null);
    t.is(await client.lock('quiet', ({ value }) => value), '0');
    await c.sleep(500);
    t.deepEqual(Object.keys(answers), []);
    mend();
    await Promise.all([...writes, ...asked]);
    t.like(answers, { read: '1', 'stale read': '1', 'read of a deleted key': null, 'grant with a value': '1' });
    t.true(answers['read of a large value'] === LARGE);
  },
);

scenario(
  "S11: in write-through mode, even a stale read on a backup waits until the key's last write is persisted",
  { stores: THROUGH },
  async (t, c) => {
    const reader = c.sim.addClient();
    c.sim.network.cut(reader.process.host, c.primary.host);
    t.is(await reader.client.get('a', { reads: 'stale' }), null);
    const mend = c.suffer('stalled');
    t.true(await c.waits(c.client.put('a', '1')));
    const read = reader.client.get('a', { reads: 'stale' });
    t.true(await c.waits(read));
    mend();
    t.is(await read, '1');
  },
);

scenario(
  'S11: in write-through mode, a retried write is applied once and acknowledged only when it is persisted',
  { stores: THROUGH },
  async (t, c) => {
    const { client, process } = c.sim.addClient();
    const mend = c.suffer('stalled');
    const counted = client.incr('n');
    t.true(await c.waits(counted));
    c.sim.network.reset(process.host, c.primary.host);
    await c.until(() => c.counters.happened.retried > 0);
    t.true(await c.waits(counted));
    mend();
    t.is(Number(await counted), 1);
  },
);

scenario(
  'S11: when a primary dies while a write is waiting to be persisted, the new primary persists the write and acknowledges it',
  { stores: THROUGH },
  async (t, c) => {
    c.suffer('stalled', [c.primary]);
    const counted = c.client.incr('n');
    t.true(await c.waits(counted));
    c.kill([c.primary]);
    t.is(Number(await counted), 1);
    t.deepEqual(c.storedKeys(), ['n']);
  },
);

scenario(
  'S12: in write-through mode, a write is acknowledged even if one backup cannot persist it because its disk is full',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const [full] = c.backups;
    const mend = c.suffer('full', [full]);
    await c.client.put('a', '1');
    t.false(c.isDurable(full));
    mend();
    await c.until(() => c.isDurable(full));
    t.deepEqual(c.storedKeys(full), ['a']);
  },
);

scenario(
  'S12: a backup does not count as a durable replica while its disk lacks an acknowledged write',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const [full] = c.backups;
    c.suffer('full', [full]);
    for (let index = 0; index < 10; index += 1) {
      await c.client.incr('n');
      await c.sleep(300);
      t.false(c.isDurable(full));
    }
  },
);

scenario(
  'S12: writes are rejected while too few replicas can write to their store files',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    await c.client.put('old', '1');
    const mend = c.suffer('full', c.backups);
    await t.throwsAsync(c.client.put('unknown', '1', { timeoutMs: 5000 }), { code: 'KV_AMBIGUOUS' });
    await t.throwsAsync(c.client.put('refused', '1', { timeoutMs: 1000 }), {
      code: 'KV_NO_QUORUM',
      message: /the store of n\d:7001, n\d:7001 is \d+ s behind/,
    });
    t.is(await c.client.get('old'), '1');
    mend();
    t.deepEqual(await c.content(), { old: '1', unknown: '1' });
  },
);

scenario(
  'S12: while a shared store is down, an idle partition reports that it rejects writes, and applies none',
  { store: SHARED_THROUGH },
  async (t, c) => {
    const writable = async (): Promise<number[]> =>
      (await c.client.status()).nodes.flatMap((node) => (node.state === 'up' ? node.partitions.serving : []));
    await c.client.put('old', '1');
    await c.sleep(3000);
    t.true((await writable()).some((count) => count > 0));
    const mend = c.suffer('down');
    await c.sleep(15_000);
    t.true((await writable()).every((count) => count === 0));
    await t.throwsAsync(c.client.put('refused', '1', { timeoutMs: 5000 }), { code: 'KV_NO_QUORUM' });
    t.is(await c.client.get('old'), '1');
    mend();
    await c.client.put('new', '1', { timeoutMs: 10_000 });
    t.deepEqual(await c.content(), { old: '1', new: '1' });
  },
);

for (const trouble of ['down', 'stalled'] as const) {
  scenario(
    `S12: a primary transfers its role to another node when its database connection is ${trouble}`,
    { stores: [SHARED_BEHIND, SHARED_THROUGH] },
    async (t, c) => {
      const former = c.primary;
      c.suffer(trouble, [former]);
      await Promise.allSettled([c.client.put('a', '1', { timeoutMs: 8000 }), c.sleep(8000)]);
      t.deepEqual(c.storedKeys(), ['a']);
      await c.sleep(40_000);
      t.not(c.primary.host, former.host);
    },
  );
}

scenario(
  'S11: the replies that wait for the store in one partition may use an eighth of --max-memory',
  { store: LOCAL_THROUGH, nodes: 1, memoryBytesMax: 64 * 2 ** 20 },
  async (t, c) => {
    const value = 'v'.repeat(10_000);
    const mend = c.suffer('stalled');
    const write = c.client.put('a', value);
    t.true(await c.waits(write));
    const { client } = c.sim.addClient();
    const reads = Array.from({ length: 900 }, () => client.get('a'));
    const gate = c.primary.node?.context.replicas[0]?.gate ?? t.fail();
    await c.until(() => gate.isRejecting);
    t.is(Math.round(gate.held.bytes / 2 ** 20), 8);
    mend();
    await write;
    t.true((await Promise.all(reads)).every((read) => read === value));
  },
);

scenario(
  'S11: a write that changes nothing waits only if one of its own keys is unsettled',
  { stores: THROUGH },
  async (t, c) => {
    const { client } = c;
    const bucket = (name: string) => client.rateLimiter(name, { algorithm: 'token-bucket', limit: 1, windowMs: 1e6 });
    const futile = (key: string): Promise<unknown>[] => [
      client.cas(key, 0n, 'other').then(({ ok }) => ok),
      c.sim
        .addClient()
        .client.atomic([
          { check: key, revision: 0n },
          { put: 'never', value: '1' },
        ])
        .catch(({ code }) => code),
      client.delete(`gone/${key}`),
      bucket(key)
        .consume('id')
        .then(({ allowed }) => allowed),
    ];
    const change = (key: string): Promise<unknown> =>
      Promise.all([client.put(key, '1'), client.delete(`gone/${key}`), bucket(key).consume('id')]);
    for (const key of ['quiet', 'changed']) await client.put(`gone/${key}`, '0');
    await change('quiet');
    const mend = c.suffer('stalled');
    const changed = change('changed');
    t.true(await c.waits(changed));
    t.deepEqual(await Promise.all(futile('quiet')), [false, 'KV_CONFLICT', false, false]);
    const held = futile('changed');
    t.true(await c.waits(Promise.race(held)));
    mend();
    t.deepEqual(await Promise.all(held), [false, 'KV_CONFLICT', false, false]);
  },
);

scenario(
  'S5: a backup serves a read of a settled write without waiting for a tick',
  { stores: THROUGH },
  async (t, c) => {
    const startMs = c.sim.world.nowMs;
    for (let round = 0; round < 30; round += 1) await c.client.put('k', `${round}`);
    const putMs = (c.sim.world.nowMs - startMs) / 30;
    for (let round = 0; round < 30; round += 1) {
      await c.client.put('k', `${round}`);
      const readAtMs = c.sim.world.nowMs;
      await c.client.get('k', { reads: 'stale' });
      t.true(c.sim.world.nowMs - readAtMs < Math.min(putMs, 10), `${c.sim.world.nowMs - readAtMs} ms of virtual time`);
    }
  },
);
