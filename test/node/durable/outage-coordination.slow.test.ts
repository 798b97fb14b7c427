/** Elections, registrations, watches and subscriptions while a write-through store is unavailable (S11, C21). */
import type { Client } from '../../../src/client/client.ts';
import { handOver, linesUntilSynced, rebuild, slotOf, synced } from '../support/coordination.ts';
import { LOCAL_THROUGH, SHARED_THROUGH, type StoredCluster, scenario, THROUGH } from '../support/stored-cluster.ts';

const STALLED = { code: 'KV_NO_QUORUM' };
const BRIEF = { timeoutMs: 1000 };

/** Stops the store, applies `change` in memory only, and waits until the primary rejects further writes. */
async function stall(c: StoredCluster, change: (client: Client) => Promise<unknown>): Promise<() => void> {
  const mend = c.suffer('down');
  await change(c.sim.addClient().client).catch(() => undefined);
  await c.until(() => c.primary.node?.context.replicas[0]?.gate?.stall != null);
  return mend;
}

scenario(
  'leader election with `lead()` keeps working during an outage of the durable store: when the leader resigns, the next candidate takes over',
  { stores: THROUGH },
  async (t, c) => {
    const resign = Promise.withResolvers<void>();
    const first = c.client.lead('indexer', { value: 'first' }, () => resign.promise);
    await c.sleep(500);
    const watch = await synced(c, { key: 'indexer' });
    const second = c.sim.addClient().client.lead('indexer', { value: 'second' }, (term) => term.update('ready'));
    await stall(c, (client) => client.put('data', 'x'));
    resign.resolve();
    await Promise.all([first, second]);
    await c.sleep(500);
    t.deepEqual(watch.take(), ['release indexer', 'write indexer=second', 'write indexer=ready', 'release indexer']);
  },
);

scenario(
  'service discovery and pub/sub keep working while the durable store hangs and writes to other keys are waiting to be persisted',
  { stores: THROUGH },
  async (t, c) => {
    const { client } = c;
    await client.put('svc/config', 'stored');
    await client.put('data/removed', 'x');
    await stall(c, (writer) => Promise.all([writer.put('data/written', 'x'), writer.delete('data/removed')]));
    const registration = await client.register('svc/a', 'up');
    await using mirror = await client.mirror('svc/');
    t.deepEqual(Object.fromEntries(mirror.entries()), { 'svc/a': 'up', 'svc/config': 'stored' });
    await registration.update('busy');
    t.is(await client.get('svc/a'), 'busy');
    await registration.close();
    await client.lock('svc/b', async (lock) => {
      await lock.put('up', { ephemeral: true });
      t.true(await client.delete('svc/b', { fence: lock }));
    });
    await mirror.sync();
    t.deepEqual([[...mirror.keys()], mirror.stale], [['svc/config'], false]);

    await using subscription = await client.subscribe({ channel: 'news' });
    await client.publish('news', 'hello');
    t.like((await subscription[Symbol.asyncIterator]().next()).value, { value: 'hello' });
    for (const prefix of ['data/w', 'data/r', ''])
      await t.throwsAsync(Array.fromAsync(client.range({ prefix, ...BRIEF })), STALLED, prefix);
  },
);

scenario(
  'when a key is deleted and then recreated as an ephemeral key, readers do not see the new value until the delete has been persisted',
  { stores: THROUGH },
  async (t, c) => {
    const { client } = c;
    await client.put('svc/a', 'persistent');
    const watch = await synced(c, { prefix: 'svc/' });
    const mend = c.suffer('stalled');
    const deleting = client.delete('svc/a', { timeoutMs: 100_000 });
    await c.until(() => slotOf(c.primary, 'svc/a') < 0);
    const registering = client.register('svc/a', 'ephemeral', { timeoutMs: 100_000 });
    await c.until(() => slotOf(c.primary, 'svc/a') >= 0);
    const late = [registering, client.get('svc/a'), Array.fromAsync(client.range({ prefix: 'svc/' }))];
    for (const request of late) t.true(await c.waits(request));
    t.deepEqual(watch.take(), []);
    mend();
    await Promise.all([deleting, ...late]);
    t.deepEqual(await watch.through('write svc/a=ephemeral'), ['delete svc/a', 'write svc/a=ephemeral']);
    t.deepEqual(c.storedKeys(), []);
  },
);

for (const [what, other] of [
  ['writes', { put: '{t}/data', value: 'new' }],
  ['checks', { check: '{t}/data', value: 'changed' }],
] as const) {
  const title = `a transaction that ${what} a persistent key shows none of its effects while the store is stalled`;
  scenario(title, { store: LOCAL_THROUGH }, async (t, c) => {
    const { client } = c;
    const lock = await client.lock('{t}/owner');
    const watch = await synced(c, { key: '{t}/owner' });
    const messages = (await client.subscribe({ channel: '{t}/news' }))[Symbol.asyncIterator]();
    const mend = c.suffer('stalled');
    // The same client's transaction would wait for this write before it is sent.
    const writing = c.sim.addClient({ timeoutMs: 20_000 }).client.put('{t}/data', 'changed');
    await c.until(() => slotOf(c.primary, '{t}/data') >= 0);
    const committing = client.atomic(
      [{ put: '{t}/owner', value: 'me', ephemeral: true }, other, { publish: '{t}/news', value: 'done' }],
      { fence: lock },
    );
    await c.until(() => slotOf(c.primary, '{t}/owner') >= 0);
    const late = [committing, client.get('{t}/owner'), messages.next()];
    for (const request of late) t.true(await c.waits(request));
    t.deepEqual(watch.take(), []);
    mend();
    await Promise.all([writing, ...late]);
    t.deepEqual(await watch.through('write {t}/owner=me'), ['write {t}/owner=me']);
  });
}

scenario(
  'S37: when a node restarts and becomes primary during a store outage, it rejects range reads only for ranges with unpersisted changes',
  { stores: THROUGH },
  async (t, c) => {
    await c.client.put('data/removed', 'x');
    await stall(c, (writer) => Promise.all([writer.put('data/written', 'x'), writer.delete('data/removed')]));
    const [backup] = c.backups;
    await rebuild(c, backup);
    await handOver(c, backup);
    await c.client.register('svc/a', 'up');
    t.deepEqual(await linesUntilSynced(c, { prefix: 'svc/' }), ['reset start', 'list svc/a=up', 'synced']);
    for (const prefix of ['data/w', 'data/r'])
      await t.throwsAsync(Array.fromAsync(c.client.range({ prefix, ...BRIEF })), STALLED, prefix);
  },
);

scenario(
  'during a store outage, a client can start a live local copy of a key prefix with `mirror()`, even if many keys outside that prefix have expired',
  { store: SHARED_THROUGH, memoryBytesMax: 2 ** 22 },
  async (t, c) => {
    const { client } = c;
    for (let first = 0; first < 1500; first += 100) {
      const keys = Array.from({ length: 100 }, (_, index) => `cache/${first + index}/`.padEnd(200, '.'));
      await Promise.all(keys.map((key) => client.put(key, '', { ttlMs: 5000 })));
    }
    await stall(c, () => c.sleep(10_000));
    const { notes, settled } = c.primary.node?.context.replicas[0]?.gate ?? t.fail();
    t.true(notes.since > settled, 'the names of the expired keys exceed the budget');
    await client.register('svc/a', 'up');
    t.deepEqual([...(await client.mirror('svc/')).keys()], ['svc/a']);
    await t.throwsAsync(Array.fromAsync(client.range({ prefix: 'cache/77/', ...BRIEF })), STALLED);
  },
);
