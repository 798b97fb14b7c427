/** Tests `publish` and `subscribe` against a real node (C31). */
import test from 'ava';
import type { Subscription, SubscriptionUpdate } from '../../../src/client/watch/subscription.ts';
import { parseAtomicJson } from '../../../src/documents/atomic-json.ts';
import type { Client } from '../../../src/index.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode } from '../../helpers/node.ts';
import { lineOf, WatchReader } from './reader.ts';

const USAGE = { code: 'KV_USAGE' };
const file = new FileNode();
let kv: Client;
test.before(async () => {
  kv = await file.client();
});

/** Reads updates without closing the subscription. */
async function take<V>(subscription: Subscription<V>, count: number): Promise<SubscriptionUpdate<V>[]> {
  const iterator = subscription[Symbol.asyncIterator]();
  const updates: SubscriptionUpdate<V>[] = [];
  while (updates.length < count) updates.push((await iterator.next()).value as SubscriptionUpdate<V>);
  return updates;
}

async function lines(subscription: Subscription, count: number): Promise<string[]> {
  const updates = await take(subscription, count);
  return updates.map((update) => (update.type === 'message' ? `${update.channel}=${update.value}` : update.type));
}

test.serial('a subscription receives the messages published to its channel or prefix after it started', async (t) => {
  await using one = await kv.subscribe({ channel: '{room}/a' });
  const revision = await kv.publish('{room}/a', 'early');
  await using late = await kv.subscribe({ channel: '{room}/a' });
  await using all = await kv.subscribe({ prefix: '{room}/' });
  for (const channel of ['{room}', '{room}/ab', '{room}/a']) await kv.publish(channel, '');
  t.like(await take(one, 2), [{ type: 'message', channel: '{room}/a', value: 'early', revision }, { value: '' }]);
  t.deepEqual(await lines(late, 1), ['{room}/a=']);
  t.deepEqual(await lines(all, 2), ['{room}/ab=', '{room}/a=']);
  t.is(await kv.get('{room}/a'), null);
});

test.serial("a pub/sub channel and a key with the same name do not receive each other's events", async (t) => {
  await using watch = new WatchReader(kv.watch({ prefix: '' }));
  await watch.untilSynced();
  await using all = await kv.subscribe({ prefix: '' });
  await using registration = await kv.register('same', 'key');
  await kv.publish('same', 'message');
  await registration.close();
  await kv.atomic([
    { publish: 'same', value: 'both' },
    { put: 'same', value: 'last' },
  ]);
  t.deepEqual(await lines(all, 2), ['same=message', 'same=both']);
  t.deepEqual((await watch.events(3)).map(lineOf), ['write same=key', 'release same', 'write same=last']);
});

test.serial('messages in a transaction are published in order, and only if it commits', async (t) => {
  await using subscription = await kv.subscribe({ channel: '{tx}/c' });
  const rejected = kv.atomic([
    { publish: '{tx}/c', value: 'rejected' },
    { check: '{tx}/k', exists: true },
  ]);
  await t.throwsAsync(rejected, { code: 'KV_CONFLICT' });
  const lock = await kv.lock('{tx}/lock');
  await lock.release({ confirm: true });
  const fence = { key: lock.key, token: lock.token };
  await t.throwsAsync(kv.publish('{tx}/c', 'fenced', { fence }), { code: 'KV_FENCED' });
  let runs = 0;
  await kv.transaction(async (tx) => {
    runs += 1;
    await tx.get('{tx}/k');
    if (runs === 1) await kv.put('{tx}/k', '1');
    for (const value of ['a', 'b', 'a']) tx.publish('{tx}/c', `${value}${runs}`);
    t.is(await tx.get('{tx}/c'), null);
  });
  t.deepEqual(await lines(subscription, 3), ['{tx}/c=a2', '{tx}/c=b2', '{tx}/c=a2']);
});

test.serial(
  "a subscription resumes exactly from any message's cursor, even in the middle of a transaction",
  async (t) => {
    await using first = await kv.subscribe({ prefix: 'resume/' });
    let after = first.cursor;
    const channels = ['a', 'b', 'c', 'd'].map((tag) => `resume/{${tag}}`);
    for (const values of ['012', '3', '45'])
      for (const publish of channels) await kv.atomic([...values].map((value) => ({ publish, value })));
    const received: string[] = [];
    while (received.length < 24) {
      await using resumed = await kv.subscribe({ prefix: 'resume/', after });
      received.push(...(await lines(resumed, 1)));
      after = resumed.cursor;
    }
    for (const channel of channels)
      t.is(received.flatMap((line) => (line.startsWith(channel) ? line.slice(-1) : [])).join(''), '012345');
  },
);

test.serial('subscribe() rejects a cursor that is corrupt or comes from a watch or another channel', async (t) => {
  await using subscription = await kv.subscribe({ channel: 'own' });
  const { cursor } = subscription;
  let watchCursor = '';
  for await (const update of kv.watch({ key: 'own' })) {
    watchCursor = update.cursor;
    if (update.type === 'synced') break;
  }
  const flipped = `${cursor.slice(0, 20)}${cursor[20] === 'A' ? 'B' : 'A'}${cursor.slice(21)}`;
  for (const after of ['', 'nonsense', cursor.slice(0, -4), flipped, watchCursor])
    await t.throwsAsync(kv.subscribe({ channel: 'own', after }), { ...USAGE, message: /not a valid subscription/ });
  for (const range of [{ channel: 'other' }, { prefix: 'own' }])
    await t.throwsAsync(kv.subscribe({ ...range, after: cursor }), { ...USAGE, message: /another channel/ });
  t.throws(() => kv.watch({ key: 'own', after: cursor }), USAGE);
});

test.serial('publish and subscribe reject invalid arguments and messages above 64 KiB', async (t) => {
  const invalid = [undefined, 'news', {}, { channel: 'a', prefix: 'a' }, { key: 'a' }, { channel: 'a', timeoutMs: 0 }];
  for (const options of invalid) await t.throwsAsync(kv.subscribe(options as never), USAGE);
  for (const channel of ['', '\ud800', 'x'.repeat(65_536)]) {
    await t.throwsAsync(kv.subscribe({ channel }), { code: 'KV_BAD_KEY', message: /channel/ });
    await t.throwsAsync(kv.publish(channel, 'x'), { code: 'KV_BAD_KEY', message: /channel/ });
  }
  await t.throwsAsync(kv.publish(7 as never, 'x'), { ...USAGE, message: /^channel must be/ });
  await t.throwsAsync(kv.publish('a', undefined as never), USAGE);
  await t.throwsAsync(kv.publish('a', 'x', { ttlMs: 1 } as never), USAGE);
  await t.throwsAsync(kv.publish('a', 'x'.repeat(2 ** 20 + 1)), {
    code: 'KV_TOO_LARGE',
    message: /a message may have/,
  });
  const flood = kv.transaction((tx) => {
    for (let count = 0; count <= 4096; count += 1) tx.publish('a', 'x');
  });
  await t.throwsAsync(flood, { code: 'KV_TOO_LARGE' });
  await using subscription = await kv.subscribe({ channel: 'a' });
  await kv.publish('a', 'x'.repeat(65_536));
  t.deepEqual(await lines(subscription, 1), [`a=${'x'.repeat(65_536)}`]);
});

test.serial('a message that the codec cannot decode does not end the subscription', async (t) => {
  await using json = await connect((await file.node()).address, { codec: 'json' });
  await using subscription = await json.subscribe({ channel: 'json' });
  for (const value of ['{', '[1]']) await kv.publish('json', value);
  const [broken, intact] = await take(subscription, 2);
  t.throws(() => broken?.type === 'message' && broken.value, USAGE);
  t.like(intact, { value: [1] });
});

test.serial('an abort or close() ends a subscription immediately, even if it has unread messages', async (t) => {
  const client = await connect((await file.node()).address, { traceCalls: true });
  const aborter = new AbortController();
  const aborted = await client.subscribe({ channel: 'end', signal: aborter.signal });
  const [closed, orphaned] = [await client.subscribe({ channel: 'end' }), await client.subscribe({ channel: 'end' })];
  await kv.atomic(['1', '2'].map((value) => ({ publish: 'end', value })));
  for (const subscription of [aborted, closed, orphaned]) t.deepEqual(await lines(subscription, 1), ['end=1']);
  aborter.abort();
  await t.throwsAsync(take(aborted, 1), { code: 'KV_ABORTED' });
  await t.throwsAsync(client.subscribe({ channel: 'end', signal: aborter.signal }), { code: 'KV_ABORTED' });
  const iterator = closed[Symbol.asyncIterator]();
  await closed.close();
  t.true((await iterator.next()).done);
  await client.close();
  await t.throwsAsync(take(orphaned, 1), { code: 'KV_CLOSED' });
  await t.throwsAsync(client.subscribe({ channel: 'end' }), { code: 'KV_CLOSED' });
});

test('the JSON parser for transactions accepts valid publish operations and rejects invalid ones', (t) => {
  t.deepEqual(parseAtomicJson('[{"publish":"c","value64":"/w=="}]'), [
    { publish: Buffer.from('c'), value: Buffer.of(255) },
  ]);
  for (const text of ['[{"publish":"c"}]', '[{"publish":"c","value":"x","ttlMs":1}]'])
    t.throws(() => parseAtomicJson(text), USAGE);
});
