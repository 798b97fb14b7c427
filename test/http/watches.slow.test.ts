/** Watches as server-sent events, and the permissions of watches and transactions. */

import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import type { NodeOptions } from '../../src/index.ts';
import { Certificates } from '../../tools/certificates.ts';
import { until } from '../../tools/until.ts';
import { connect as connectClient } from '../helpers/connect.ts';
import { httpOf } from '../helpers/http.ts';
import { needs } from '../helpers/needs.ts';
import { startNginx } from '../helpers/nginx.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';
import { EventReader } from './support/event-reader.ts';

async function setUp(t: ExecutionContext, options: NodeOptions = {}) {
  const node = await readyNode(t, { partitions: 4, ...options });
  const watch = async (path: string, request = {}) =>
    (await EventReader.open(t, `http://${node.address}${path}`, request)).synced();
  return { node, watch, ask: httpOf(node.address) };
}

test('a watch on a key or a prefix streams the existing keys and then their changes', async (t) => {
  const { ask, watch } = await setUp(t);
  const { revision } = (await ask('PUT /kv/a/1', 'one\r\n\r\ndata: two')).json;
  const paths = ['/kv/a/?watch', '/kv/a/1?watch=true', '/kv?watch&key=a/1', '/kv?prefix=a&watch', '/kv/?watch&values'];
  const readers = await Promise.all(paths.map((path) => watch(path)));
  const bare = await watch('/kv/a/?watch&values=false');
  await ask('PUT /kv/a/1', Buffer.from([255]));
  await ask('PUT /kv/a/1', Buffer.alloc(65_537));
  await ask('DELETE /kv/a/1');
  await until(() => [...readers, bare].every(({ changes }) => changes.length === 4));
  for (const { names, changes, response } of readers) {
    t.like(response.headers, { 'content-type': 'text/event-stream', 'x-accel-buffering': 'no' });
    t.deepEqual(names.slice(0, 3), ['reset', 'changes', 'synced']);
    t.like(changes, [
      { type: 'put', key: 'a/1', value: 'one\r\n\r\ndata: two', revision, cause: 'list' },
      { value64: '/w==', size: 1, cause: 'write' },
      { value: undefined, size: 65_537 },
      { type: 'delete', cause: 'delete' },
    ]);
  }
  t.deepEqual(bare.changes[0], { type: 'put', key: 'a/1', revision, cause: 'list' });
});

test('a watch stream resumes from Last-Event-ID, which overrides the ?after parameter', async (t) => {
  const { ask, watch } = await setUp(t);
  const { lastId } = await watch('/kv/a/?watch');
  await ask('PUT /kv/a/1');
  const second = await watch(`/kv/a/?watch&after=${lastId}`);
  t.deepEqual(second.names, ['changes', 'synced']);
  const headers = { 'last-event-id': second.lastId };
  t.deepEqual((await watch(`/kv/a/?watch&after=${lastId}`, { headers })).names, ['synced']);
  t.like(await ask('GET /kv/b/?watch', '', headers), { status: 400, json: { code: 'KV_USAGE' } });
});

test('an invalid watch request gets an HTTP error instead of a stream, and HEAD gets only the headers', async (t) => {
  const { ask } = await setUp(t);
  for (const query of ['watch&after=x', 'watch&limit=1', 'watch&local', 'watch=no', 'watch&values=no', 'watch&watch'])
    t.like(await ask(`GET /kv/a/?${query}`), { status: 400, json: { code: 'KV_USAGE' } }, query);
  t.like(await ask('DELETE /kv/a/?watch'), { status: 400 });
  t.like(await ask('GET /kv/a?watch', 'x', { 'content-length': '1' }), { status: 400 });
  t.like(await ask('GET /kv/a?watch', '', { origin: 'https://other.example' }), { status: 403 });
  t.like(await ask('GET /kv/a/?watch=false'), { text: '[]\n' });
  t.like(await ask('HEAD /kv/a?watch'), { status: 200, headers: { 'content-type': 'text/event-stream' } });
});

test("a prefix watch that spans more than 256 partitions cannot resume after a reconnect, so it starts over with a 'reset' event", async (t) => {
  const { watch } = await setUp(t, { partitions: 512 });
  for (const [path, names] of Object.entries({ '/kv/a/': ['reset', 'synced'], '/kv/a': ['synced'] })) {
    const { lastId } = await watch(`${path}?watch`);
    t.true(lastId.length < 50);
    t.deepEqual((await watch(`${path}?watch`, { headers: { 'last-event-id': lastId } })).names, names);
  }
});

test('an idle watch stream ends when its user loses permission or is removed', async (t) => {
  const users = join(folderFor(t), 'users.json');
  const cleo = { name: 'cleo', read: ['a/'] };
  writeFileSync(users, usersText([{ name: 'anna', read: ['a/'] }, { name: 'ben', read: ['a/'] }, cleo]));
  const { node, watch } = await setUp(t, { secret: 'swordfish', users });
  const as = (name: string) => ({ auth: `${name}:${PASSWORD}` });
  for (const path of ['/kv/?watch', '/kv?prefix=a&watch', '/kv/b?watch'])
    t.like(await httpOf(node.address, as('anna'))(`GET ${path}`), { status: 403 });
  const revoked = [await watch('/kv/a/?watch', as('anna')), await watch('/kv/a/1?watch', as('ben'))];
  const permitted = await watch('/kv/a/?watch', as('cleo'));
  writeFileSync(users, usersText([{ name: 'anna', read: ['a/1'] }, cleo]));
  for (const reader of revoked) {
    await reader.closed;
    t.like(reader.events.at(-1), { name: 'error', data: { code: 'KV_FORBIDDEN' } });
  }
  await httpOf(node.address, { auth: ':swordfish' })('PUT /kv/a/1');
  await until(() => permitted.changes.length === 1);
});

test("an HTTP watch counts against the same per-user memory limit as the user's other watches", async (t) => {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText(['anna', 'ben'].map((name) => ({ name, read: [''] }))));
  // The polls of one user may use 1 MiB, which 16 of these prefixes fill.
  const { node, watch } = await setUp(t, { secret: 'swordfish', users, maxMemoryBytes: 16 * 1024 * 1024 });
  await using anna = await connectClient(node.address, { user: 'anna', password: PASSWORD, connectTimeoutMs: 60_000 });
  for (let index = 0; index < 16; index += 1) await anna.mirror(`${index}`.padEnd(64_850), { timeoutMs: 60_000 });
  const path = `/kv?watch&prefix=${'p'.repeat(2000)}`;
  await watch(path, { auth: `ben:${PASSWORD}` });
  const rejected = await httpOf(node.address, { auth: `anna:${PASSWORD}` })(`GET ${path}q`);
  t.like(rejected.json, { code: 'KV_OVERLOADED' });
});

test('a transaction gets 403 if the user lacks the permission for any of its operations', async (t) => {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText([{ name: 'anna', read: ['{a}r', '{a}b'], write: ['{a}w', '{a}b'] }]));
  const { node } = await setUp(t, { secret: 'swordfish', users });
  const anna = httpOf(node.address, { auth: `anna:${PASSWORD}` });
  const atomic = (operations: object[], headers = {}) => anna('POST /atomic', JSON.stringify(operations), headers);
  const reads = (key: string) => [{ get: key }, { check: key, exists: false }];
  const writes = (key: string) => [{ put: key, value: '' }, { delete: `${key}2` }, { expire: `${key}3`, ttlMs: 1 }];
  for (const operation of [...reads('{a}w'), ...writes('{a}r'), { incr: '{a}r' }, { incr: '{a}w' }, { get64: 'eA==' }])
    t.like(await atomic([{ incr: '{a}b' }, operation]), { status: 403, json: { code: 'KV_FORBIDDEN', index: 1 } });
  t.like(await atomic([{ incr: '{a}b' }], { 'fencing-token': '1', 'fencing-key': '{a}b' }), { status: 403 });
  t.like(await anna('PUT /kv/{a}w?ephemeral', '', { 'fencing-token': '1' }), { status: 403 });
  t.like(await atomic([...reads('{a}r'), ...writes('{a}w'), { incr: '{a}b' }]), { json: { sum: '1' } });
});

test('a stream over TLS ends with an error event when the node stops', async (t) => {
  using certificates = new Certificates();
  const node = await readyNode(t, { secret: 'swordfish', ...certificates.options });
  const options = { auth: ':swordfish', ca: readFileSync(certificates.options.tlsCa) };
  const reader = await (await EventReader.open(t, `https://${node.address}/kv/a?watch`, options)).synced();
  await Promise.all([node.close(), reader.closed]);
  t.like(reader.events.at(-1), { name: 'error', data: { code: 'KV_STOPPING' } });
  t.true(reader.response.complete);
});

needs('nginx')('nginx forwards each server-sent event without buffering', async (t) => {
  const { node, ask } = await setUp(t);
  const proxy = await startNginx(t, { upstreams: [node.address] });
  const reader = await (await EventReader.open(t, `http://${proxy.address}/kv/a?watch`)).synced();
  await ask('PUT /kv/a', '1');
  await until(() => reader.changes.length > 0);
  t.like(reader.changes, [{ value: '1' }]);
});

test("Node.js's EventSource resumes a watch where it left off after reconnecting", async (t) => {
  const { node, ask } = await setUp(t);
  let connections = 0;
  // The relay cuts the first connection after `synced`, and then changes the key.
  const relay = createServer((caller) => {
    const upstream = connect(Number(node.address.split(':')[1]), '127.0.0.1').on('error', () => undefined);
    caller.on('error', () => undefined).pipe(upstream);
    upstream.pipe(caller);
    if (++connections > 1) return;
    upstream.on('data', (bytes) => {
      if (!bytes.includes('event: synced')) return;
      upstream.destroy();
      void ask('PUT /kv/a', 'missed').then(() => caller.end());
    });
  });
  await new Promise<void>((resolve) => relay.listen(0, '127.0.0.1', resolve));
  t.teardown(() => void relay.close());
  // The timer is needed because an EventSource does not keep the process alive while it waits to reconnect.
  const program = `
    const timer = setTimeout(() => source.close(), 30_000);
    const source = new EventSource('http://127.0.0.1:${(relay.address() as AddressInfo).port}/kv/a?watch');
    source.addEventListener('reset', () => console.log('reset'));
    source.addEventListener('changes', ({ data }) => {
      console.log(JSON.parse(data).events[0].value);
      source.close();
      clearTimeout(timer);
    });`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--experimental-eventsource', '-e', program]);
  t.is(stdout, 'reset\nmissed\n');
});
