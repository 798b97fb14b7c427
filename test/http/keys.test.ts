/** Keys and prefixes over HTTP. */

import { randomBytes } from 'node:crypto';
import { DatabaseSync } from 'node:sqlite';
import test from 'ava';
import { FirstKeys } from '../../src/http/paging.ts';
import { percentEncoded } from '../../src/http/parameters.ts';
import { HALF_BYTES } from '../../src/io/store/journal-format.ts';
import { until } from '../../tools/until.ts';
import fc from '../helpers/fast-check.ts';
import { description, httpOf, RawHttp } from '../helpers/http.ts';
import { FileNode, readyNode, startedNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { EventReader } from './support/event-reader.ts';

const shared = new FileNode();
const started = (async () => {
  const { address } = await shared.node();
  return { address, ask: httpOf(address), client: await shared.client() };
})();
const FORM = { 'content-type': 'application/x-www-form-urlencoded' };

test('GET returns a stored value unchanged, with its revision as the ETag, and never as HTML', async (t) => {
  const { ask, client } = await started;
  t.like(await ask('GET /kv/page'), { status: 404, json: { code: 'KV_NOT_FOUND', outcome: 'not-done' } });
  const { json } = await ask('PUT /kv/page', '<script>é', { 'content-type': 'text/html' });
  t.like(await client.getEntry('page'), { value: '<script>é', revision: BigInt(json.revision) });
  const etag = `"${json.revision}"`;
  const headers = {
    etag,
    'content-length': '10',
    'content-type': 'application/octet-stream',
    'x-content-type-options': 'nosniff',
    'x-ttl': undefined,
  };
  t.like(await ask('GET /kv/page'), { status: 200, text: '<script>é', headers });
  t.like(await ask('HEAD /kv/page'), { status: 200, text: '', headers });
  t.like(await ask('GET /kv/page', '', { 'if-none-match': etag }), { status: 304 });
  t.like(await ask('GET /kv/page', '', { 'if-match': '"7"' }), { status: 412 });
  t.like(await ask('DELETE /kv/page?strict'), { status: 200, json: { deleted: 1 } });
  t.like(await ask('DELETE /kv/page'), { status: 200, json: { deleted: 0 } });
  t.like(await ask('DELETE /kv/page?strict'), { status: 404 });
});

test('PUT stores small and large values, with Content-Length or chunked encoding', async (t) => {
  const { ask } = await started;
  for (const size of [0, 1024, 1025, 65_536, 65_537, 3_000_000]) {
    for (const headers of [{}, { 'transfer-encoding': 'chunked' }]) {
      const value = randomBytes(size);
      await ask('PUT /kv/sized', value, headers);
      t.true((await ask('GET /kv/sized')).bytes.equals(value), `${size}`);
    }
  }
});

test('a key in the path is percent-decoded once and is not normalized', async (t) => {
  const { ask, client } = await started;
  const keys = {
    'a//b': 'a//b',
    'a%2Fc': 'a/c',
    'a%2f': 'a/',
    '%252F': '%2F',
    '../x+y': '../x+y',
    '%0D%0A%00': '\r\n\0',
    '/%C3%A9': '/é',
  };
  for (const [path, key] of Object.entries(keys)) {
    const { headers } = await ask(`POST /kv/${path}`, path);
    t.is(await client.get(key), path);
    t.is((await ask(`GET ${headers.location}`)).text, path);
  }
  t.like(await ask('PUT /kv/a/'), { status: 405, headers: { allow: 'GET, HEAD, DELETE' } });
});

test('X-TTL and ttlMs set the TTL of a key, which GET reports until the key expires', async (t) => {
  const { ask } = await started;
  await ask('PUT /kv/seconds', 'v', { 'x-ttl': '3600' });
  await ask('POST /kv/ms?ttlMs=3600000', 'v');
  for (const key of ['seconds', 'ms'])
    t.is(Math.ceil(Number((await ask(`GET /kv/${key}`)).headers['x-ttl']) / 100), 36);
  await ask('PUT /kv/ms?ttlMs=1', 'v');
  await until(async () => (await ask('GET /kv/ms')).status === 404);
});

test('a write gets 412 if If-Match or If-None-Match fails, and a POST gets 409 if the key exists', async (t) => {
  const { ask } = await started;
  t.like(await ask('PUT /kv/if', '0', { 'if-match': '*' }), { status: 412 });
  const { etag = '' } = (await ask('PUT /kv/if', '1', { 'if-none-match': '*' })).headers;
  t.like(await ask('PUT /kv/if', '2', { 'if-none-match': '*' }), { status: 412, headers: { etag } });
  t.like(await ask('POST /kv/if', '2'), { status: 409, json: { code: 'KV_CONFLICT' } });
  t.like(await ask('PUT /kv/if', '3', { 'if-match': etag }), { status: 200 });
  for (const method of ['PUT', 'DELETE'])
    t.like(await ask(`${method} /kv/if`, '', { 'if-match': etag }), { status: 412 });
  t.is((await ask('GET /kv/if')).text, '3');
  t.like(await ask('DELETE /kv/if', '', { 'if-match': '*' }), { json: { deleted: 1 } });
});

test('POST /kv creates a key from a URL-encoded or multipart form, and rejects invalid and oversized forms', async (t) => {
  const { ask, address, client } = await started;
  t.like(await ask('POST /kv', 'key=a+form&value=%C3%A9=é', FORM), { status: 201 });
  t.like(await ask('POST /kv', 'key=a+form&value=', FORM), { status: 409 });
  const body = new FormData();
  body.set('key', 'parts');
  body.set('value', new Blob(['file']));
  await (await fetch(`http://${address}/kv`, { method: 'POST', body })).text();
  t.deepEqual(await client.getMany(['a form', 'parts']), ['é=é', 'file']);
  const part = (name: string) => `--b\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n\xff\r\n`;
  const binary = Buffer.from(`${part('key')}${part('value')}--b--\r\n`, 'latin1');
  t.is((await ask('POST /kv', binary, { 'content-type': 'multipart/form-data; boundary=b' })).status, 201);
  t.deepEqual([...(await ask('GET /kv/%FF')).bytes], [0xff]);
  for (const form of ['key=x', 'key=&value=1', 'key=x&value=1&ttl=1'])
    t.like(await ask('POST /kv', form, FORM), { status: 400 });
  t.like(await ask('POST /kv', '{}'), { status: 400 });
  t.like(await ask('POST /kv', 'x'.repeat(2_000_000), { ...FORM, 'transfer-encoding': 'chunked' }), { status: 413 });
});

test('a write with an invalid parameter or header gets an error that names it, and stores nothing', async (t) => {
  const { ask, client } = await started;
  for (const rest of ['?ttl=5', '?ttlMs=0', '?ttlMs=', '?ttlMs=1&ttlMs=2', '%', '%zz', '#x'])
    t.like(await ask(`PUT /kv/wrong${rest}`, 'v'), { status: 400, json: { code: 'KV_USAGE' } }, rest);
  for (const name of ['X-TTL', 'If-Match', 'If-None-Match', 'Fencing-Token', 'Content-Range'])
    for (const value of ['', '0', '9'.repeat(20)])
      t.regex((await ask('PUT /kv/wrong', 'v', { [name]: value })).json.message, new RegExp(name));
  t.is(await client.get('wrong'), null);
  t.regex((await ask('GET /kv')).json.message, /to list keys/);
  t.regex((await ask('POST /kv/')).json.message, /a form to/);
});

test('a paged listing returns every key once and in order, and a prefix DELETE removes only matching keys', async (t) => {
  const { ask, client } = await started;
  const keys = Array.from({ length: 300 }, (_, index) => `list/${index} +&`).sort();
  await Promise.all([...keys, 'list', 'lists/1'].map((key) => client.put(key, 'v'.repeat(10_000))));
  for (const first of ['?limit=100', '?limit=100&local', '?values']) {
    const pages = [];
    for (let query: string | undefined = first; query !== undefined;) {
      const { json, headers } = await ask(`GET /kv/list/${query}`);
      pages.push(json);
      query = /<(.*)>/.exec(`${headers.link}`)?.[1];
    }
    t.is(pages.length, 3);
    t.deepEqual(
      pages.flat().map((row) => row.key ?? row),
      keys,
    );
  }
  t.like(await ask('DELETE /kv/list/?all', '', { 'fencing-token': '1' }), { status: 400 });
  t.like(await ask('DELETE /kv/list/?all'), { json: { deleted: 300 } });
  t.like(await ask('DELETE /kv?prefix=list/&strict'), { status: 404 });
  t.deepEqual((await ask('GET /kv/lists/')).json, ['lists/1']);
});

test('a listing encodes binary keys and values in base64, and returns only the size of a large value', async (t) => {
  const { ask } = await started;
  const key = Buffer.from('odd/\xff', 'latin1');
  const key64 = key.toString('base64');
  const { revision } = (await ask(`PUT /kv/${percentEncoded(key)}`, key)).json;
  await ask('PUT /kv/odd/large', Buffer.alloc(2_000_000));
  t.deepEqual((await ask('GET /kv/odd/')).json, ['odd/large', { key64 }]);
  t.deepEqual((await ask('GET /kv/odd/?values')).json, [
    { key: 'odd/large', bytes: 2_000_000 },
    { key64, value64: key64, revision },
  ]);
});

test('a key listing that also requests values (?values) still lists every key when the values exceed 1 MB each', async (t) => {
  const { ask } = await started;
  for (const name of 'abcde') await ask(`PUT /kv/blobs/${name}`, Buffer.alloc(1_100_000));
  t.is((await ask('GET /kv/blobs/?values')).json.length, 5);
});

test('FirstKeys, which collects one page of a key listing, returns the N smallest keys in sorted order', async (t) => {
  const keys = fc.uniqueArray(fc.uint8Array({ minLength: 1, maxLength: 2 }), { selector: String, size: 'medium' });
  const property = fc.property(keys, fc.integer({ min: 1, max: 9 }), (all, limit) => {
    const found = new FirstKeys(limit, undefined);
    for (const key of all) found.add(key);
    const sorted = all.map((key) => Buffer.from(key)).sort(Buffer.compare);
    t.deepEqual(found.page(), { keys: sorted.slice(0, limit), hasMore: all.length > limit });
  });
  await fc.assert(property, { seed: 1 });
});

test('DELETE /kv/ deletes all keys only if the request has ?all', async (t) => {
  const ask = httpOf((await readyNode(t)).address);
  await ask('PUT /kv/k', 'v');
  for (const query of ['', '?all=false', '?all=no']) t.like(await ask(`DELETE /kv/${query}`), { status: 400 });
  t.deepEqual((await ask('GET /kv/')).json, ['k']);
  t.like(await ask('DELETE /kv/?all'), { json: { deleted: 1 } });
});

test("a ?local read (from the node's own replica) works even if it is the first HTTP request that the node gets", async (t) => {
  t.like(await httpOf((await readyNode(t)).address)('GET /kv/k?local'), { status: 404 });
});

test('pipelined requests take effect in the order in which they were sent', async (t) => {
  const { address } = await started;
  const put = (value: string): string =>
    `PUT /kv/piped HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\n${value}`;
  const get = 'GET /kv/piped HTTP/1.1\r\nHost: localhost\r\n';
  const { closed } = new RawHttp(address, `${put('one')}${get}\r\n${put('two')}${get}Connection: close\r\n\r\n`);
  t.regex(await closed, /\noneHTTP.*\ntwo$/s);
});

test('a node that has not joined a cluster responds with 503 and says that the request had no effect', async (t) => {
  const listen = '127.0.0.1:26905';
  await startedNode(t, { listen, peers: [listen, '127.0.0.2:26905'] });
  for (const line of ['PUT /kv/k', 'GET /kv/', 'POST /lock/k'])
    t.like(await httpOf(listen)(line), { status: 503, headers: { 'retry-after': '1' }, json: { outcome: 'not-done' } });
});

test('the node serves every operation that /openapi.json describes', async (t) => {
  const { address } = await readyNode(t);
  const ask = httpOf(address);
  const { paths, components } = (await ask('GET /openapi.json')).json;
  t.deepEqual([paths, components], [description.paths, description.components]);
  for (const path of Object.keys(paths)) {
    const { parameters = [], ...operations } = paths[path];
    for (const method of Object.keys(operations)) {
      const target = path.replace(/\{.*\}/, 'x');
      // The response to a subscription never ends.
      if (method === 'get' && path.startsWith('/channel/'))
        await (await EventReader.open(t, `http://${address}${target}`)).live();
      else t.true((await ask(`${method.toUpperCase()} ${target}`)).status < 500);
      for (const { name, schema } of [...parameters, ...(operations[method].parameters ?? [])]) t.truthy(schema, name);
    }
  }
  t.regex((await ask('GET /metrics')).text, /^# TYPE keyval_/m);
});

test('S11: in write-through mode, reads and listings do not reveal a write until the database has stored it', async (t) => {
  const folder = folderFor(t);
  const node = await readyNode(t, { store: `sqlite:${folder}/keys.db`, storeMode: 'through', partitions: 1 });
  const ask = httpOf(node.address);
  await until(async () => (await ask('PUT /kv/a')).status === 200);
  using database = new DatabaseSync(`${folder}/keys.db`, { timeout: 30_000 });
  database.exec('BEGIN IMMEDIATE');
  // The value is too large for the journal, so it must be written to the locked tables.
  const writing = ask('PUT /kv/b', 'v'.repeat(HALF_BYTES));
  await until(() => node.status().keys === 2);
  for (const { status } of await Promise.all([ask('GET /kv/?local'), ask('GET /kv/b')])) t.is(status, 503);
  t.like(await writing, { status: 504, json: { outcome: 'unknown' } });
});
