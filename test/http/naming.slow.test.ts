/** Keys and prefixes in the query, Location and Link headers, and the explicit deletion of prefixes. */
import test from 'ava';
import { percentEncoded } from '../../src/http/parameters.ts';
import type { NodeOptions } from '../../src/index.ts';
import { type Answer, httpOf } from '../helpers/http.ts';
import { FileNode, readyNode } from '../helpers/node.ts';

const shared = new FileNode();
const started = (async () => ({ ask: httpOf((await shared.node()).address), client: await shared.client() }))();
const FORM = { 'content-type': 'application/x-www-form-urlencoded' };

const encode = (key: string): string => percentEncoded(Buffer.from(key));
const nextOf = ({ headers }: Answer): string | undefined => /<(.*)>/.exec(`${headers.link}`)?.[1];

test("?key= can address keys that do not fit in a URL path, such as '..' or 'a//b'", async (t) => {
  const { ask, client } = await started;
  for (const key of ['.', '..', 'a/', '/a', 'a//b', 'a/../b', 'a/.', 'nul\0/', 'a b+&=?#%/']) {
    const target = `/kv?key=${encode(key)}`;
    t.like(await ask(`POST ${target}`, 'first'), { status: 201, headers: { location: target } });
    t.is((await ask(`POST ${target}`, 'second')).status, 409);
    t.is((await ask(`PUT ${target}&ttlMs=600000`, key)).status, 200);
    t.is(await client.get(key), key);
    t.is((await ask(`GET ${target}`)).text, key);
    t.deepEqual((await ask(`DELETE ${target}`)).json, { deleted: 1 });
  }
  t.is((await ask('POST /kv?key=plain/.a', 'v')).headers.location, '/kv/plain%2f.a');
  const long = await ask('POST /kv', `key=${'k'.repeat(60_000)}&value=v`, FORM);
  t.like(long, { status: 201, headers: { location: undefined } });
});

test('/lock/KEY and /lock?key=KEY refer to the same lock', async (t) => {
  const { ask } = await started;
  const session = { 'lock-session': (await ask('POST /lock?key=job//&wait=20s')).json.session };
  t.is((await ask('POST /lock/job//')).status, 409);
  t.is((await ask('PUT /lock?key=job//', '', session)).status, 200);
  t.deepEqual((await ask('DELETE /lock?key=job//', '', session)).json, { released: true });
});

test('a DELETE with an empty, repeated or conflicting key or prefix is rejected and deletes nothing', async (t) => {
  const { ask, client } = await started;
  await client.put('safe/1', 'v');
  const queries = ['key=', 'key', 'prefix=', 'key=safe/1&key=b', 'key=safe/1&prefix=safe/', 'prefix=safe/&key=x'];
  for (const query of queries) t.is((await ask(`DELETE /kv?${query}`)).status, 400, query);
  for (const line of ['DELETE /kv/safe/?key=x', 'DELETE /kv/?prefix=safe/', 'POST /lock', 'POST /lock?key='])
    t.is((await ask(line)).status, 400, line);
  t.is((await ask('DELETE /kv')).status, 405);
  t.is(await client.get('safe/1'), 'v');
});

test('?prefix lists and deletes keys by a prefix that does not end in a slash', async (t) => {
  const { ask, client } = await started;
  for (const key of ['user:1', 'user:2', 'users']) await client.put(key, 'v');
  const first = await ask('GET /kv?prefix=user:&limit=1');
  const second = await ask(`GET /kv${nextOf(first)}`);
  t.deepEqual([first.json, second.json, nextOf(second)], [['user:1'], ['user:2'], undefined]);
  t.deepEqual((await ask('DELETE /kv?prefix=user:')).json, { deleted: 2 });
  t.is(await client.get('users'), 'v');
});

test("DELETE /kv/PREFIX/ deletes the keys under the prefix only if the URL has ?all or httpPrefixDelete is 'path'", async (t) => {
  const ask = httpOf((await readyNode(t)).address);
  for (const key of ['a/1', 'b/1']) await ask(`PUT /kv/${key}`, 'v');
  for (const target of ['/kv/a/', '/kv/a/?all=false', '/kv/a/?strict'])
    t.regex(
      (await ask(`DELETE ${target}`)).json.message,
      /nothing was deleted; .*prefix=PREFIX.*--http-prefix-delete path/,
    );
  t.deepEqual((await ask('DELETE /kv/a/?all')).json, { deleted: 1 });
  t.deepEqual((await ask('DELETE /kv?prefix=b/')).json, { deleted: 1 });
  const lenient = httpOf((await readyNode(t, { httpPrefixDelete: 'path' })).address);
  await lenient('PUT /kv/a/1', 'v');
  t.deepEqual((await lenient('DELETE /kv/a/')).json, { deleted: 1 });
  const misspelt = { httpPrefixDelete: 'explict' } as unknown as NodeOptions;
  await t.throwsAsync(readyNode(t, misspelt), { code: 'KV_USAGE', message: /path or explicit/ });
});

test('a listing returns very long keys once and in order, even if they differ only at the end', async (t) => {
  const { ask, client } = await started;
  const keys = ['long/a', ...['1', '2', '3'].map((end) => `long/${'я'.repeat(32_764)}-${end}`), 'long/ё'];
  for (const key of keys) await client.put(key, 'v');
  for (const flags of ['', '&local', '&values']) {
    const listed: string[] = [];
    for (let query: string | undefined = `?limit=1${flags}`; query !== undefined && listed.length < 9;) {
      const reply = await ask(`GET /kv/long/${query}`);
      listed.push(reply.json[0].key ?? reply.json[0]);
      query = nextOf(reply);
      t.true((query ?? '').length < 3200);
    }
    t.deepEqual(
      listed.map((key) => keys.indexOf(key)),
      [0, 1, 2, 3, 4],
    );
  }
});

test('?from, ?to and ?reverse apply to every page of a listing', async (t) => {
  const { ask, client } = await started;
  const long = 'x'.repeat(2000);
  const keys = ['1', '2', `3${long}a`, `3${long}b`, '4', '5'].map((end) => `span/${end}`);
  for (const key of keys) await client.put(key, 'v');
  for (const flags of ['', '&local', '&reverse', '&reverse&local']) {
    const listed: string[] = [];
    for (let query: string | undefined = `?from=span/2&to=span/5&limit=1${flags}`; query && listed.length < 9;) {
      const reply = await ask(`GET /kv/span/${query}`);
      listed.push(...reply.json);
      query = nextOf(reply);
    }
    t.deepEqual(flags.includes('reverse') ? listed.reverse() : listed, keys.slice(1, 5), flags);
  }
  t.deepEqual((await ask('GET /kv/span/?to=span/2&after=span/4')).json, []);
  t.like(await ask('GET /kv/span/?from=b&to=a'), { status: 400, json: { code: 'KV_USAGE' } });

  const first = await ask('GET /kv/span/?to=span/4&reverse&limit=1');
  await client.delete(first.json[0]);
  t.deepEqual((await ask(`GET /kv/span/${nextOf(first)}`)).json, [keys[2]], 'a deleted long key skips nothing');
});

test("a listing of 2,500 keys from the node's own replicas (?local) is complete and sorted", async (t) => {
  const { ask, client } = await started;
  const keys = Array.from({ length: 2500 }, (_, number) => `turns/${number}`).sort();
  await client.load(keys.map((key) => JSON.stringify({ key, value: '' })).join('\n'), { timeoutMs: 30_000 });
  for (const flags of ['', '&local']) t.deepEqual((await ask(`GET /kv/turns/?limit=3000${flags}`)).json, keys);
});

test('a paged listing skips no key if the previous page ended with a long key that has since been deleted', async (t) => {
  const { ask, client } = await started;
  const keys = ['1', '2', '3'].map((end) => `gone/${'x'.repeat(2000)}${end}`);
  for (const key of keys) await client.put(key, 'v');
  const first = await ask('GET /kv/gone/?limit=1');
  await client.delete(first.json[0]);
  t.deepEqual((await ask(`GET /kv/gone/${nextOf(first)}`)).json, [keys[1]]);
});
