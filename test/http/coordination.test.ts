/** Read locks, semaphores, lock labels, channels and TTL changes over HTTP, on one node and with native clients. */

import test from 'ava';
import { until } from '../../tools/until.ts';
import { httpOf } from '../helpers/http.ts';
import { FileNode } from '../helpers/node.ts';
import { EventReader } from './support/event-reader.ts';

const OK = { status: 200 };
const BUSY = { status: 409, json: { code: 'KV_LOCK_BUSY' } };
const NOT_HELD = { status: 409, json: { code: 'KV_NOT_HELD' } };
const FENCED = { status: 412, json: { code: 'KV_FENCED' } };
const INVALID = { status: 400, json: { code: 'KV_USAGE' } };
const shared = new FileNode();

async function setUp() {
  const { address } = await shared.node();
  const client = await shared.client();
  const inQueue = (key: string, count: number): Promise<void> =>
    until(async () => (await client.admin().lock(key)).lock?.waiters.length === count);
  return { address, client, inQueue, ask: httpOf(address) };
}

test('HTTP and native readers share a lock, and a writer waits for all of them', async (t) => {
  const { ask, client, inQueue } = await setUp();
  const native = await client.lock('doc', { mode: 'read' });
  const { session, token } = (await ask('POST /lock/doc?mode=read&lease=1m')).json;
  t.like(await ask('PUT /kv/doc', 'x', { 'fencing-token': token }), FENCED);
  await native.release({ confirm: true });
  const writer = ask('POST /lock/doc?mode=exclusive&wait=1m');
  await inQueue('doc', 1);
  t.like(await ask('POST /lock/doc?mode=read'), BUSY);
  t.like(await ask(`PUT /lock/doc?session=${session}`), OK);
  t.like(await ask(`DELETE /lock/doc?session=${session}`), OK);
  t.like(await writer, OK);
});

test('readers that are granted together release the lock independently', async (t) => {
  const { ask, client, inQueue } = await setUp();
  const writer = await client.lock('page');
  const waiting = [1, 2].map(() => ask('POST /lock/page?mode=read&wait=1m&lease=1m'));
  await inQueue('page', 2);
  await writer.release();
  const [first, second] = (await Promise.all(waiting)).map(({ json }) => json.session);
  t.like(await ask(`DELETE /lock/page?session=${first}`), OK);
  t.like(await ask(`PUT /lock/page?session=${first}`), NOT_HELD);
  t.like(await ask(`PUT /lock/page?session=${second}`), OK);
  t.is(await client.tryLock('page'), null);
});

test('HTTP and native callers share the permits and slots of a semaphore', async (t) => {
  const { ask, client, inQueue } = await setUp();
  const gpus = client.semaphore('gpu', 2);
  const native = await gpus.acquire();
  const { session, token, slot } = (await ask('POST /lock/gpu?limit=2&lease=1m')).json;
  t.deepEqual([native.slots[0]?.index, slot], [0, 1]);
  t.like(await ask('POST /lock/gpu?limit=2'), BUSY);
  t.is(await gpus.tryAcquire(), null);
  const fence = { 'fencing-token': token, 'fencing-key': 'gpu' };
  t.like(await ask('PUT /kv/{gpu}out', 'x', fence), OK);
  const next = gpus.acquire();
  await inQueue('gpu', 1);
  t.like(await ask(`DELETE /lock/gpu?session=${session}`), OK);
  t.like((await next).slots, [{ index: 1 }]);
  t.like(await ask('PUT /kv/{gpu}out', 'x', fence), FENCED);
  t.like(await ask('POST /lock/gpu?limit=3'), { status: 200, json: { slot: 2 } });
});

test('lock listings show the label of a lock, a read lock and a permit', async (t) => {
  const { ask, client } = await setUp();
  for (const [key, query, mode] of [
    ['labelled/1', '', 'exclusive'],
    ['labelled/2', '&mode=read', 'protected-read'],
    ['labelled/3', '&limit=1', 'concurrent-write'],
  ] as const) {
    t.like(await ask(`POST /lock?key=${key}&lease=1m&label=caf%C3%A9+7${query}`), OK);
    t.like((await client.admin().lock(key)).lock?.holders, [{ label: 'café 7', mode }]);
  }
});

test('a lock request with an invalid mode, limit or label gets 400', async (t) => {
  const { ask } = await setUp();
  const long = `label=${'%C3%A9'.repeat(128)}`;
  for (const query of ['mode=write', 'mode', 'limit=0', 'limit=1025', 'limit=1.5', 'mode=read&limit=2', long])
    t.like(await ask(`POST /lock/invalid?${query}`), INVALID, query);
  t.like(await ask(`POST /lock/invalid?limit=1024&label=${'x'.repeat(255)}`), OK);
});

test('PATCH sets and removes a TTL without changing the value or the revision', async (t) => {
  const { ask } = await setUp();
  const { etag } = (await ask('PUT /kv/ttl', 'v')).headers;
  t.like(await ask('PATCH /kv/ttl', '', { 'x-ttl': '1000' }), { status: 200, json: { updated: true } });
  const { headers, text } = await ask('GET /kv/ttl');
  t.deepEqual([text, headers.etag, Math.ceil(Number(headers['x-ttl']) / 500)], ['v', etag, 2]);
  t.like(await ask('PATCH /kv?key=ttl&persist'), OK);
  t.like(await ask('GET /kv/ttl'), { text: 'v', headers: { etag, 'x-ttl': undefined } });
  t.like(await ask('PATCH /kv/ttl?ttlMs=1'), OK);
  await until(async () => (await ask('GET /kv/ttl')).status === 404);
  t.like(await ask('PATCH /kv/ttl?persist'), { status: 404 });
  t.like(await ask('PATCH /kv/ttl?persist', '', { 'if-match': '*' }), { status: 412 });
});

test('PATCH leaves the TTL unchanged if its condition or fence fails, or if it is invalid', async (t) => {
  const { ask, client } = await setUp();
  const { etag = '' } = (await ask('PUT /kv/guarded', 'v')).headers;
  const lock = await client.lock('guarded');
  const fence = { 'fencing-token': `${lock.token}` };
  for (const headers of [{ 'if-match': etag }, { 'if-match': '*' }, fence])
    t.like(await ask('PATCH /kv/guarded?persist', '', headers), OK);
  await lock.release({ confirm: true });
  const line = 'PATCH /kv/guarded?ttlMs=600000';
  t.like(await ask(line, '', fence), FENCED);
  t.like(await ask(line, '', { 'if-match': '"7"' }), { status: 412, headers: { etag } });
  t.like(await ask(line, '', { 'if-none-match': '*' }), INVALID);
  t.like(await ask(line, 'value'), INVALID);
  for (const query of ['', '?ttlMs=0', '?ttlMs=5&persist']) t.like(await ask(`PATCH /kv/guarded${query}`), INVALID);
  t.like(await ask('GET /kv/guarded'), { status: 200, headers: { 'x-ttl': undefined } });
});

test('a subscription streams the messages of its channel or prefix from HTTP and native publishers', async (t) => {
  const { address, ask, client } = await setUp();
  const open = async (path: string) => (await EventReader.open(t, `http://${address}${path}`)).live();
  const ofChannel = await Promise.all(['/channel/news/a', '/channel?key=news/a'].map(open));
  const ofPrefix = await Promise.all(['/channel/news/', '/channel?prefix=news'].map(open));
  await using native = await client.subscribe({ channel: 'news/a' });
  await ask('POST /channel/news/%FF', Buffer.of(0xff));
  await until(() => ofPrefix.every(({ messages }) => messages.length === 1));
  const { revision } = (await ask('POST /channel/news/a', 'one\n\ndata: x')).json;
  await ask('PUT /kv/news/a', 'a key, not a message');
  await client.publish('news/a', 'two');
  const expected = [{ channel: 'news/a', value: 'one\n\ndata: x', revision }, { value: 'two' }];
  await until(() => [...ofChannel, ...ofPrefix].every(({ messages }) => messages.at(-1)?.value === 'two'));
  for (const { messages } of ofChannel) t.like(messages, expected);
  for (const { messages } of ofPrefix) t.like(messages, [{ channel64: 'bmV3cy//', value64: '/w==' }, ...expected]);
  t.like((await native[Symbol.asyncIterator]().next()).value, { value: 'one\n\ndata: x' });
});

test('a subscription resumes from any event, even within the messages of one transaction', async (t) => {
  const { address, client } = await setUp();
  const url = `http://${address}/channel/resumed`;
  const first = await (await EventReader.open(t, url)).live();
  await client.atomic(['1', '2', '3'].map((value) => ({ publish: 'resumed', value })));
  await until(() => first.messages.length === 3);
  const [start, afterOne] = first.events.map(({ id }) => id);
  const all = await EventReader.open(t, `${url}?after=${start}`);
  const rest = await EventReader.open(t, `${url}?after=${start}`, { headers: { 'last-event-id': afterOne } });
  await until(() => [all, rest].every(({ messages }) => messages.at(-1)?.value === '3'));
  t.deepEqual(
    [all, rest].map(({ messages }) => messages.map(({ value }) => value).join('')),
    ['123', '23'],
  );
});

test('an invalid subscription or message gets an HTTP error, and a message can be fenced', async (t) => {
  const { ask, client } = await setUp();
  t.like(await ask('GET /channel/c?after=nonsense'), INVALID);
  t.like(await ask('GET /channel'), INVALID);
  t.like(await ask('HEAD /channel/c'), { status: 200, headers: { 'content-type': 'text/event-stream' } });
  t.like(await ask('POST /channel/c/', 'm'), { status: 405 });
  t.like(await ask('POST /channel/c', 'm', { 'x-ttl': '5' }), INVALID);
  t.like(await ask('POST /channel/c', Buffer.alloc(2 ** 20 + 1)), { status: 413 });
  const lock = await client.lock('c');
  const fence = { 'fencing-token': `${lock.token}`, 'fencing-key': 'c' };
  t.like(await ask('POST /channel/{c}log', Buffer.alloc(65_536), fence), OK);
  await lock.release({ confirm: true });
  t.like(await ask('POST /channel/{c}log', 'm', fence), FENCED);
});
