/** Pub/sub on a simulated cluster with failovers, stores, little memory and slow readers (C31). */
import type { Client } from '../../../src/client/client.ts';
import type { Subscription, SubscriptionUpdate } from '../../../src/client/watch/subscription.ts';
import { beforeSending, handOver, nodeOf, rebuild, slotOf, stateOf } from '../support/coordination.ts';
import { EVERY_STORE, type StoredCluster, scenario, THROUGH } from '../support/stored-cluster.ts';

const channel = 'news';

function lineOf(update: SubscriptionUpdate<string>): string {
  if (update.type === 'message') return update.value.slice(0, 20);
  return update.type === 'gap' ? `gap ${update.reason}` : update.type;
}

/** Reads updates up to the one whose line is `last`, without closing the subscription. */
async function through(subscription: Subscription, last: string): Promise<string[]> {
  const iterator = subscription[Symbol.asyncIterator]();
  const lines: string[] = [];
  while (lines.at(-1) !== last) lines.push(lineOf((await iterator.next()).value as SubscriptionUpdate<string>));
  return lines;
}

function newClient(c: StoredCluster): Client {
  return c.sim.addClient({ timeoutMs: 20_000 }).client;
}

scenario(
  'C31: every published message arrives once and in order even if the primary dies',
  { partitions: 4 },
  async (t, c) => {
    const reading = through(await newClient(c).subscribe({ prefix: 'c' }), 'end');
    const publishing = Promise.all(
      [...'abcd'].map(async (name) => {
        for (let count = 0; count < 50; count += 1) await c.client.publish(`c${name}`, `${name} ${count}`);
      }),
    );
    await c.until(() => nodeOf(c.primary).dataPlane.polls.replies.batches > 0);
    c.kill([c.primary]);
    await publishing;
    await c.sleep(3000);
    await c.client.publish('c', 'end');
    const lines = await reading;
    for (const name of 'abcd')
      t.deepEqual(
        lines.filter((line) => line.startsWith(`${name} `)),
        Array.from({ length: 50 }, (_, count) => `${name} ${count}`),
      );
    t.deepEqual(
      lines.filter((line) => !/^\w \d/.test(line)),
      ['stale', 'live', 'end'],
    );
  },
);

scenario('C31: subscribers receive a message once if `publish()` is retried after a lost reply', {}, async (t, c) => {
  const subscription = await newClient(c).subscribe({ channel });
  const sender = c.sim.addClient({ timeoutMs: 20_000 });
  await sender.client.publish(channel, 'first');
  const { primary } = c;
  const { appliedOperation } = stateOf(primary);
  beforeSending(c, sender, 'ATOM', 1, () => c.sim.network.cut(primary.host, sender.process.host));
  const publishing = sender.client.publish(channel, 'once');
  await c.until(() => stateOf(primary).appliedOperation > appliedOperation);
  c.kill([primary]);
  await publishing;
  await sender.client.publish(channel, 'end');
  const lines = await through(subscription, 'end');
  t.deepEqual(
    lines.filter((line) => line !== 'stale' && line !== 'live'),
    ['first', 'once', 'end'],
  );
});

scenario(
  'C31: a subscriber that has received every message can resume without a gap after a replica is rebuilt from a snapshot and becomes primary',
  {},
  async (t, c) => {
    const subscription = await c.client.subscribe({ channel });
    const outdated = subscription.cursor;
    await c.client.publish(channel, 'before');
    await through(subscription, 'before');
    await subscription.close();
    const [seat] = c.backups;
    await rebuild(c, seat);
    await handOver(c, seat);
    const resumed = await c.client.subscribe({ channel, after: subscription.cursor });
    const lagging = await c.client.subscribe({ channel, after: outdated });
    await c.client.publish(channel, 'after');
    t.deepEqual(await through(resumed, 'after'), ['after']);
    t.deepEqual(await through(lagging, 'after'), ['gap lagged', 'after']);
  },
);

scenario(
  'C31: subscribers are told that they may have missed messages after the cluster restarts from its store',
  { stores: EVERY_STORE },
  async (t, c) => {
    const subscription = await newClient(c).subscribe({ channel });
    await c.client.atomic([
      { put: 'key', value: '1' },
      { publish: channel, value: 'before' },
    ]);
    await through(subscription, 'before');
    await c.stored();
    const reading = through(subscription, 'live');
    await c.killAndStart();
    t.deepEqual(await reading, ['stale', 'gap data-loss', 'live']);
    await c.client.publish(channel, 'after');
    t.deepEqual(await through(subscription, 'after'), ['after']);
    t.deepEqual(await c.content(), { key: '1' });
  },
);

scenario(
  'C31: in write-through mode, when a transaction publishes a message and writes a key, the message is delivered only once the key is persisted',
  { stores: THROUGH },
  async (t, c) => {
    const subscription = await newClient(c).subscribe({ channel });
    const mend = c.suffer('stalled');
    await c.client.publish(channel, 'idle');
    const committing = c.client.atomic([
      { publish: channel, value: 'with a write' },
      { put: 'key', value: '1' },
    ]);
    await c.until(() => slotOf(c.primary, 'key') >= 0);
    t.deepEqual(await through(subscription, 'idle'), ['idle']);
    const reading = through(subscription, 'with a write');
    t.true(await c.waits(reading));
    mend();
    await Promise.all([committing, reading]);
    t.deepEqual(c.storedKeys(), ['key']);
  },
);

scenario(
  'C31: a node at its memory limit still publishes, and tells a slow subscriber that it missed messages',
  { memoryBytesMax: 2 ** 20 },
  async (t, c) => {
    const { client } = c;
    const [fast, slow] = [await newClient(c).subscribe({ channel }), await newClient(c).subscribe({ channel })];
    let keys = 0;
    for (const bytes of [20_000, 1000, 1000, 10]) {
      await c.sleep(1000);
      const fill = async (): Promise<never> => {
        for (; ; keys += 1) await client.put(`filler/${keys}`, 'x'.repeat(bytes));
      };
      await t.throwsAsync(fill, { code: 'KV_OUT_OF_MEMORY' });
    }
    const reading = through(fast, 'last');
    for (let count = 0; count < 400; count += 1) await client.publish(channel, 'x'.repeat(5000));
    await client.publish(channel, 'last');
    t.deepEqual(await reading, [...Array(400).fill('x'.repeat(20)), 'last']);
    for (const seat of c.seats) t.true(nodeOf(seat).context.feedBudget.bytes <= 2 ** 20 / 32);
    t.deepEqual(await through(slow, 'gap lagged'), ['gap lagged']);
    await client.publish(channel, 'after the gap');
    t.deepEqual(await through(slow, 'after the gap'), ['after the gap']);
  },
);

scenario('C31: publishing to a channel does not affect a key with the same name', {}, async (t, c) => {
  await c.client.put(channel, 'value');
  await c.client.subscribe({ prefix: '' });
  let changes = 0;
  stateOf(c.primary).keyListeners.add(() => {
    changes += 1;
  });
  const before = await c.client.getEntry(channel);
  await c.client.publish(channel, 'message');
  t.deepEqual([await c.client.getEntry(channel), changes], [before, 0]);
});
