/** The history of keys over HTTP. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import type { KeyVersion } from '../../src/documents/key-json.ts';
import { percentEncoded } from '../../src/http/parameters.ts';
import { connect } from '../helpers/connect.ts';
import { type Ask, httpOf } from '../helpers/http.ts';
import { LocalCluster } from '../helpers/local-cluster.ts';
import { FileNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

const MIB = 1024 * 1024;
const shared = new FileNode();
const started = (async () => {
  const client = await shared.client();
  await client.admin().setPolicy('c/', { history: 30 });
  return { ask: httpOf((await shared.node()).address), client };
})();

async function versionsOf(ask: Ask, key: string): Promise<KeyVersion[]> {
  return (await ask(`GET /history/${key}?values`)).json.versions;
}

async function put(ask: Ask, key: string, value: string | Buffer): Promise<string> {
  return (await ask(`PUT /kv/${key}`, value)).json.revision;
}

test('the history lists the states before PUT, DELETE and a transaction, newest first', async (t) => {
  const { ask } = await started;
  const startMs = Date.now();
  const first = await put(ask, 'c/list', 'one');
  await put(ask, 'c/list', '');
  await ask('POST /atomic', JSON.stringify([{ put: 'c/list', value: 'three' }]));
  await ask('DELETE /kv/c/list');
  t.is((await ask('PUT /kv/c/list', 'rejected', { 'if-match': '"1"' })).status, 412);
  const versions = await versionsOf(ask, 'c/list');
  t.like(versions, [{ value: 'three' }, { value: '', bytes: 0 }, { value: 'one', revision: first }, { revision: '0' }]);
  t.deepEqual(Object.keys(versions.at(-1) ?? {}), ['revision', 'replacedAtMs']);
  t.true(versions.every(({ replacedAtMs }) => Math.abs(replacedAtMs - startMs) < 60_000));
  const { json } = await ask('GET /history?key=c/list');
  t.deepEqual(json, { recording: true, versions: versions.map(({ value: _, ...rest }) => rest) });
  t.deepEqual((await ask('GET /history/plain/c/k')).json, { recording: false, versions: [] });
});

test('a version says that the key had a TTL', async (t) => {
  const { ask, client } = await started;
  await client.put('c/ttl', 'expiring', { ttlMs: 600_000 });
  await put(ask, 'c/ttl', 'permanent');
  t.like(await versionsOf(ask, 'c/ttl'), [{ revision: '0', hadTtl: true }]);
});

test('names and values with markup, quotes, non-ASCII text and invalid UTF-8 are restored unchanged', async (t) => {
  const { ask } = await started;
  const texts = ['<script>"é\'</script> 鍵 +&?#/', 'x/history', '{tag}/../'].map((text) => Buffer.from(text));
  for (const value of [...texts, Buffer.of(0xff, 0x22)]) {
    const key = `c/${percentEncoded(value)}`;
    const revision = await put(ask, key, value);
    await put(ask, key, 'broken');
    t.like(await versionsOf(ask, key), [texts.includes(value) ? { value: `${value}` } : { value64: '/yI=' }]);
    const { bytes, headers } = await ask(`GET /history?key=${key}&revision=${revision}`);
    t.deepEqual(bytes, value);
    t.like(headers, { 'content-type': 'application/octet-stream', 'x-content-type-options': 'nosniff' });
    const restored = await ask(`POST /rollback?key=${key}&to=${revision}`);
    t.is(restored.headers.etag, `"${restored.json.revision}"`);
    t.like(await ask(`GET /kv/${key}`), { text: `${value}`, headers: { etag: restored.headers.etag } });
  }
});

test('a rollback changes nothing if its condition or its fence fails', async (t) => {
  const { ask, client } = await started;
  const good = await put(ask, 'c/guarded', 'good');
  const bad = await put(ask, 'c/guarded', 'bad');
  const rollBack = (headers: Record<string, string>, to = good) =>
    ask(`POST /rollback/c/guarded?to=${to}`, '', headers);
  const conflict = { status: 412, json: { code: 'KV_CONFLICT' }, headers: { etag: `"${bad}"` } };
  t.like(await rollBack({ 'if-match': `"${good}"` }), conflict);
  t.like(await rollBack({ 'if-none-match': '*' }, '0'), conflict);
  t.like(await rollBack({ 'fencing-token': '1' }), { status: 412, json: { code: 'KV_FENCED' } });
  t.is((await rollBack({ origin: 'https://other.example' })).status, 403);
  t.is((await rollBack({ 'sec-fetch-site': 'cross-site' })).status, 403);
  t.is(await client.get('c/guarded'), 'bad');

  const { token } = (await ask('POST /lock/c/guarded')).json;
  t.is((await rollBack({ 'if-match': `"${bad}"`, 'fencing-token': token })).status, 200);
  t.is(await client.get('c/guarded'), 'good');
  t.like(await rollBack({ 'if-match': '*' }, '0'), { json: { revision: '0' }, headers: { etag: undefined } });
  t.is((await rollBack({ 'if-match': '*' })).status, 412);
  t.is((await rollBack({ 'if-none-match': '*' }, bad)).status, 200);
  t.is(await client.get('c/guarded'), 'bad');
});

test('a rollback with If-Match: * restores the oldest version of a full history', async (t) => {
  const { ask, client } = await started;
  await client.admin().setPolicy('short/', { history: 1 });
  for (const value of 'abcd') await put(ask, 'short/k', value);
  const oldest = (await versionsOf(ask, 'short/k')).at(-1);
  t.is((await ask(`POST /rollback/short/k?to=${oldest?.revision}`, '', { 'if-match': '*' })).status, 200);
  t.is(await client.get('short/k'), oldest?.value ?? '');
});

test('an invalid request for a history fails with a code, and its message names no method', async (t) => {
  const { ask } = await started;
  for (const [line, status, code, body] of [
    ['GET /history', 400, 'KV_USAGE'],
    ['GET /history/c/k?revision=-1', 400, 'KV_USAGE'],
    ['GET /history/c/k?revision=0', 400, 'KV_USAGE'],
    ['GET /history/c/k?revision=7&values', 400, 'KV_USAGE'],
    ['GET /history/c/k?revision=7', 404, 'KV_NOT_FOUND'],
    ['GET /history/c/k/.keep', 400, 'KV_BAD_KEY'],
    ['GET /rollback/c/k?to=7', 405, 'KV_USAGE'],
    ['POST /rollback/c/k', 400, 'KV_USAGE'],
    ['POST /rollback/c/k?to=7', 400, 'KV_USAGE', 'body'],
    ['POST /rollback/c/k?to=7', 404, 'KV_NOT_FOUND'],
    ['POST /rollback/plain?to=0', 404, 'KV_NOT_FOUND'],
    ['POST /rollback/c/%00?to=7', 400, 'KV_BAD_KEY'],
  ] as const) {
    const response = await ask(line, body);
    t.like(response, { status, json: { code } }, line);
    t.notRegex(response.json.message, /\w\(|keyval-history/);
  }
});

test('a listing with values includes at most 1 MiB of them', async (t) => {
  const { ask } = await started;
  for (let count = 0; count < 21; count += 1) await put(ask, 'c/many', `${count}`.padEnd(MIB / 16, 'v'));
  const versions = await versionsOf(ask, 'c/many');
  t.deepEqual([versions.length, versions.filter(({ value }) => value).length], [21, 16]);
});

test('at a full quota, a write and a rollback get the 429 of other memory errors', async (t) => {
  const { ask, client } = await started;
  await client.admin().setPolicy('full/', { quotaBytes: MIB, history: 5 });
  const revision = await put(ask, 'full/k', 'a'.repeat(400_000));
  await put(ask, 'full/k', 'b'.repeat(400_000));
  const full = {
    status: 429,
    json: { code: 'KV_OUT_OF_MEMORY', outcome: 'not-done' },
    headers: { 'retry-after': '1' },
  };
  t.like(await ask('PUT /kv/full/k', 'c'.repeat(400_000)), full);
  t.like(await ask(`POST /rollback/full/k?to=${revision}`), full);
});

/** Follows the Link headers of a listing of deleted keys, and returns the names on each page. */
async function deletedPages(ask: Ask, query: string): Promise<string[][]> {
  const { json, headers } = await ask(`GET /deleted-keys?${query}`);
  const next = /^<\?(.*)>/.exec(`${headers.link}`)?.[1];
  const names = json.map(({ key, key64 }: Record<string, string>) => key ?? key64);
  return [names, ...(next === undefined ? [] : await deletedPages(ask, next))];
}

test('the listing of deleted keys has only the missing keys with a saved value, in pages', async (t) => {
  const { ask, client } = await started;
  const names = ['c/d/', 'c/d/a', 'c/d/a/b', 'c/d/a:', 'c/d/{tag}'];
  for (const key of [...names, Buffer.from('c/d/\xff', 'latin1'), 'c/d', 'c/d/back']) {
    await client.put(key, 'first');
    await client.delete(key);
  }
  const revision = await put(ask, 'c/d/a', 'last');
  await client.delete('c/d/a');
  await client.put('c/d/back', 'again');
  await ask('PUT /kv/c/d/never', 'rejected', { 'if-match': '"1"' });
  await client.put('.keyval-history/c/d/ordinary', 'not a record');
  const all = [...names, 'Yy9kL/8='];
  t.deepEqual(await deletedPages(ask, 'prefix=c/d/'), [all]);
  t.deepEqual(await deletedPages(ask, 'prefix=c/d/&limit=2'), [all.slice(0, 2), all.slice(2, 4), all.slice(4)]);
  const [{ replacedAtMs } = { replacedAtMs: 0 }] = await versionsOf(ask, 'c/d/a');
  t.deepEqual((await ask('GET /deleted-keys?prefix=c/d/a')).json[0], { key: 'c/d/a', revision, replacedAtMs });
  for (const query of ['prefix=c/d/a%00', 'prefix=c/d/&after=z']) t.deepEqual(await deletedPages(ask, query), [[]]);
  t.like(await ask('GET /deleted-keys?limit=0'), { status: 400, json: { code: 'KV_USAGE' } });
});

test('a page of deleted keys ends after about 2,000 versions, even if it is empty', async (t) => {
  const { ask, client } = await started;
  const keys = Array.from({ length: 100 }, (_, index) => `c/busy/${index}`);
  for (let round = 0; round < 21; round += 1) await Promise.all(keys.map((key) => client.put(key, `${round}`)));
  await client.delete('c/busy/99');
  t.deepEqual(await deletedPages(ask, 'prefix=c/busy/'), [[], ['c/busy/99']]);
});

test('every node lists, sends and restores large values, for the users who may use the key', async (t) => {
  const users = join(folderFor(t), 'users.json');
  const entries = [
    { name: 'ann', read: ['c/ann/'], write: ['c/ann/'] },
    { name: 'reader', read: ['c/'] },
    { name: 'writer', write: ['c/'] },
  ];
  writeFileSync(users, usersText(entries));
  const secret = 'the secret of the history tests';
  const cluster = await LocalCluster.start({ secret, users, auditPrefixes: ['c/'] });
  t.teardown(() => cluster.close());
  const audited: string[] = [];
  for (const { log } of cluster.nodes)
    log.write = (_, event, { user, protocol, operation, target }) =>
      event === 'audit' && operation && audited.push(`${user} ${protocol} ${operation} ${target}`);
  await using kv = await connect(cluster.addresses[0] as string, { secret });
  await kv.admin().setPolicy('c/', { history: 20 });
  const as = (name: string, address = cluster.addresses[0] as string): Ask =>
    httpOf(address, { auth: `${name}:${PASSWORD}` });

  for (const address of cluster.addresses) {
    for (const size of [200_000, 2_000_000]) {
      const [ann, value] = [as('ann', address), randomBytes(size)];
      const revision = await put(ann, 'c/ann/k', value);
      await put(ann, 'c/ann/k', 'small');
      t.like(await versionsOf(ann, 'c/ann/k'), [{ revision, bytes: size, value64: undefined }]);
      const path = `/history/c/ann/k?revision=${revision}`;
      t.true((await ann(`GET ${path}`)).bytes.equals(value));
      t.like(await ann(`HEAD ${path}`), { status: 200, headers: { 'content-length': `${size}` } });
      t.is((await ann(`POST /rollback/c/ann/k?to=${revision}`)).status, 200);
      t.true((await ann('GET /kv/c/ann/k')).bytes.equals(value));
    }
  }

  const revision = await kv.put('c/ann', 'not hers');
  await kv.put('c/ann', 'still not hers');
  for (const name of ['ann', 'writer'])
    for (const query of ['', `?revision=${revision}`]) t.is((await as(name)(`GET /history/c/ann${query}`)).status, 403);
  t.like(await versionsOf(as('reader'), 'c/ann'), [{ value: 'not hers' }]);
  audited.length = 0;
  for (const name of ['ann', 'reader', 'writer'])
    t.is((await as(name)(`POST /rollback/c/ann?to=${revision}`)).status, 403);
  t.is((await as('ann')('POST /rollback/c/ann/k?to=0', '', { 'fencing-token': '1' })).status, 403);
  await as('ann')(`POST /rollback/c/ann/k?to=${(await versionsOf(as('ann'), 'c/ann/k'))[0]?.revision}`);
  await as('ann')('POST /rollback/c/ann/k?to=0');
  t.deepEqual(
    audited.filter((line) => line.endsWith('/k')),
    ['ann http put c/ann/k', 'ann http delete c/ann/k'],
  );

  await kv.delete('c/ann');
  t.deepEqual(await deletedPages(as('ann'), 'prefix=c/ann/&after=c'), [['c/ann/k']]);
  t.deepEqual(await deletedPages(as('reader'), 'prefix=c/'), [['c/ann', 'c/ann/k']]);
  for (const query of ['', '?prefix=c/ann']) t.is((await as('ann')(`GET /deleted-keys${query}`)).status, 403);
  t.is((await as('writer')('GET /deleted-keys?prefix=c/')).status, 403);
});
