/** Transactions and ephemeral keys over HTTP. */

import test, { type ExecutionContext } from 'ava';
import { ATOMIC_JSON_BYTES_MAX } from '../../src/documents/atomic-json.ts';
import { until } from '../../tools/until.ts';
import { httpOf, RawHttp } from '../helpers/http.ts';
import { readyNode } from '../helpers/node.ts';

async function setUp(t: ExecutionContext) {
  const { address } = await readyNode(t, { partitions: 4 });
  const ask = httpOf(address);
  const atomic = (operations: object, headers = {}) => ask('POST /atomic', JSON.stringify(operations), headers);
  return { address, ask, atomic };
}

test('a transaction returns its revision, the result of its increment and the values that it read', async (t) => {
  const { ask, atomic } = await setUp(t);
  const first = await atomic([
    { check: '{a}1', exists: false },
    { put: '{a}1', value: 'é', ttlMs: 600_000 },
    { put64: 'e2F9/w==', value64: '/wA=' },
  ]);
  t.like(first, { status: 200, json: { sum: null } });
  const { revision } = first.json;
  t.like(await ask('GET /kv/{a}1'), { text: 'é', headers: { etag: `"${revision}"` } });
  const second = await ask(
    'POST /atomic',
    `\uFEFF{"operations":[\r\n{"check":"{a}1","revision":${revision}},{"get":"{a}1"},{"get64":"e2F9/w=="},{"get":"{a}n"},
    {"incr":"{a}n","by":-9007199254740993},{"delete":"{a}1"}]}\r\n`,
  );
  t.like(second.json, { sum: '-9007199254740993', values: ['é', { value64: '/wA=' }, null] });
  t.like(await ask('GET /kv/{a}1'), { status: 404 });
});

test('a failed transaction writes nothing, and its error identifies the failing operation', async (t) => {
  const { ask, atomic } = await setUp(t);
  const { revision } = (await ask('PUT /kv/{a}text', 'x')).json;
  const cases: [object, number, object][] = [
    [{ check: '{a}text', value: 'y' }, 412, { code: 'KV_CONFLICT', index: 1, revision }],
    [{ check: '{a}none', exists: true }, 412, { code: 'KV_CONFLICT', index: 1, revision: '0' }],
    [{ incr: '{a}n', max: 0 }, 412, { code: 'KV_CONFLICT', index: 1 }],
    [{ incr: '{a}text' }, 409, { code: 'KV_NOT_INTEGER', index: 1 }],
    [{ delete: '{b}' }, 400, { code: 'KV_CROSS_PARTITION' }],
    [{ delete: '{a}new' }, 400, { code: 'KV_USAGE', index: 1 }],
    [{ check: '{a}text' }, 400, { code: 'KV_USAGE', index: 1 }],
    [{ get: '' }, 400, { code: 'KV_BAD_KEY', index: 1 }],
    [{ put: '{a}big', value: 'x'.repeat(2 ** 20 + 1) }, 413, { code: 'KV_TOO_LARGE', index: 1 }],
    [{ put: '{a}e', value: '', ephemeral: true }, 412, { code: 'KV_FENCED', index: 1 }],
  ];
  for (const [operation, status, json] of cases)
    t.like(await atomic([{ put: '{a}new', value: '1' }, operation]), { status, json });
  t.deepEqual((await ask('GET /kv/')).json, ['{a}text']);
});

test('invalid, oversized and cross-site transactions are rejected', async (t) => {
  const { address, ask, atomic } = await setUp(t);
  const put = [{ put: 'a', value: '1' }];
  for (const body of ['', '[]', '[{', 'put=a']) t.like(await ask('POST /atomic', body), { status: 400 });
  for (const name of ['if-match', 'x-ttl', 'fencing-token', 'fencing-key'])
    t.like(await atomic(put, { [name]: '1' }), { status: 400 }, name);
  t.like(await atomic(put, { origin: 'https://other.example', 'content-type': 'text/plain' }), { status: 403 });
  t.like(await atomic(put, { host: 'other.example' }), { status: 403 });
  t.like(await ask('GET /atomic'), { status: 405 });
  t.like(await atomic(Array.from({ length: 4097 }, (_, n) => ({ delete: `{a}${n}` }))), { status: 413 });
  const head = `POST /atomic HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${ATOMIC_JSON_BYTES_MAX + 1}\r\n\r\n`;
  t.regex(await new RawHttp(address, head).closed, /^HTTP\/1.1 413/);
  t.deepEqual((await ask('GET /kv/')).json, []);
});

test('a transaction with a fencing token commits only while the lock is held', async (t) => {
  const { ask, atomic } = await setUp(t);
  const { token, session } = (await ask('POST /lock/{a}?lease=1m')).json;
  const fence = { 'fencing-token': token, 'fencing-key': '{a}' };
  const operations = [{ incr: '{a}n' }, { put: '{a}', value: '', ephemeral: true }];
  t.like(await atomic(operations, fence), { json: { sum: '1' } });
  await ask(`DELETE /lock/{a}?session=${session}`);
  t.like(await atomic(operations, fence), { status: 412, json: { code: 'KV_FENCED' } });
  t.like((await atomic([{ get: '{a}n' }, { get: '{a}' }])).json, { values: ['1', null] });
});

test('an ephemeral key (one tied to a lock) can be changed only by the holder, and is deleted on release', async (t) => {
  const { ask } = await setUp(t);
  const { token, session } = (await ask('POST /lock/s/1?lease=1m')).json;
  const fence = { 'fencing-token': token };
  t.like(await ask('PUT /kv/s/1?ephemeral', 'a', { ...fence, 'if-none-match': '*' }), { status: 200 });
  t.like(await ask('PUT /kv/s/1?ephemeral', 'x', { ...fence, 'if-none-match': '*' }), { status: 412 });
  const { revision } = (await ask('PUT /kv?key=s/1&ephemeral', 'b', { ...fence, 'if-match': '*' })).json;
  for (const line of ['PUT /kv/s/1', 'DELETE /kv/s/1']) {
    const { status, json } = await ask(line);
    t.deepEqual([status, json.code], [412, 'KV_FENCED']);
    t.regex(json.message, /ephemeral/);
  }
  t.like(await ask('POST /kv/s/1'), { status: 409 });
  t.like(await ask('PUT /kv/s/1', 'x', fence), { status: 412, json: { code: 'KV_CONFLICT' } });
  for (const query of ['', '?local'])
    t.like(await ask(`GET /kv/s/1${query}`), { text: 'b', headers: { 'x-ttl': undefined } });
  for (const query of ['', '&local'])
    t.deepEqual((await ask(`GET /kv/s/?values${query}`)).json, [{ key: 's/1', value: 'b', revision }]);
  await ask('PUT /kv/s/2');
  t.deepEqual((await ask('DELETE /kv?prefix=s/')).json, { deleted: 1, ephemeral: 1 });
  t.regex((await ask('DELETE /kv?prefix=s/&strict')).json.message, /only ephemeral keys/);
  await ask(`DELETE /lock/s/1?session=${session}`);
  t.like(await ask('GET /kv/s/1'), { status: 404 });
  t.like(await ask('PUT /kv/s/1?ephemeral', 'x', fence), { status: 412, json: { code: 'KV_FENCED' } });
});

test('an ephemeral key (one tied to a lock) is deleted when the lease of its lock expires', async (t) => {
  const { ask } = await setUp(t);
  await until(async () => {
    const { token = '1' } = (await ask('POST /lock/a?lease=300&wait=10s')).json;
    return (await ask('PUT /kv/a?ephemeral', '', { 'fencing-token': token })).status === 200;
  });
  await until(async () => (await ask('GET /kv/a')).status === 404);
  t.like(await ask('PUT /kv/a'), { status: 200 });
});

test('a PUT with ?ephemeral (which ties the key to a lock) is rejected if, for example, it has no fencing token or sets a TTL', async (t) => {
  const { ask } = await setUp(t);
  const fence = { 'fencing-token': (await ask('POST /lock/a?lease=1m')).json.token };
  t.like(await ask('PUT /kv/a?ephemeral'), { status: 400 });
  t.like(await ask('PUT /kv/{a}b?ephemeral', '', { ...fence, 'fencing-key': 'a' }), { status: 400 });
  t.like(await ask('PUT /kv/a?ephemeral&ttlMs=5', '', fence), { status: 400 });
  t.like(await ask('PUT /kv/a?ephemeral', Buffer.alloc(65_537), fence), { status: 413 });
  await ask('PUT /kv/a');
  for (const headers of [fence, { ...fence, 'if-match': '*' }]) {
    const { status, json } = await ask('PUT /kv/a?ephemeral', '', headers);
    t.deepEqual([status, json.index], [412, undefined]);
    t.regex(json.message, /is persistent/);
  }
});

test('a transaction retains, sets and removes TTLs', async (t) => {
  const { ask, atomic } = await setUp(t);
  const hasTtl = async (): Promise<boolean> => 'x-ttl' in (await ask('GET /kv/a')).headers;
  await ask('PUT /kv/a', 'old');
  await atomic([{ expire: 'a', ttlMs: 600_000 }]);
  await atomic([{ put: 'a', value: 'new', keepTtl: true }]);
  t.true(await hasTtl());
  t.like(await atomic([{ expire: 'a' }]), { status: 400, json: { index: 0 } });
  t.like(await atomic([{ put: 'a', value: '', ttlMs: null }]), { status: 400 });
  await atomic([{ expire64: 'YQ==', ttlMs: null }]);
  t.false(await hasTtl());
  t.like(await ask('GET /kv/a'), { text: 'new' });
});

test('a transaction that reads more than 8 MiB fails without writing', async (t) => {
  const { ask, atomic } = await setUp(t);
  await atomic([{ put: '{a}big', value: 'x'.repeat(2 ** 20) }]);
  t.is((await atomic([{ get: '{a}big' }])).json.values[0].length, 2 ** 20);
  t.like(await atomic([...Array(9).fill({ get: '{a}big' }), { put: '{a}new', value: '' }]), { status: 413 });
  t.like(await ask('GET /kv/{a}new'), { status: 404 });
});
