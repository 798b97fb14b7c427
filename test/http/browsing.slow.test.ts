/** The HTTP routes for browsing keys: details, folders and hot keys. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { Call } from '../../src/http/call.ts';
import { Folders } from '../../src/http/folders.ts';
import type { ReadPage } from '../../src/http/paging.ts';
import { percentEncoded } from '../../src/http/parameters.ts';
import { hotKeysDocument } from '../../src/http/status/routes.ts';
import type { SurveyedMember } from '../../src/http/status/survey.ts';
import type { Client } from '../../src/index.ts';
import { User } from '../../src/node/access/user.ts';
import { until } from '../../tools/until.ts';
import fc from '../helpers/fast-check.ts';
import { type Ask, httpOf } from '../helpers/http.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

type Row = string | Readonly<Record<string, string>>;

async function start(t: ExecutionContext): Promise<{ address: string; root: Ask; shop: Ask; client: Client }> {
  t.timeout(120_000);
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText([{ name: 'shop', read: ['shop/'] }]));
  const node = await readyNode(t, { secret: 'swordfish', users, hotCopyMs: 60_000 });
  const client = await node.client({ nearCache: true, timeoutMs: 30_000 });
  t.teardown(() => client.close());
  const { address } = node;
  const root = httpOf(address, { auth: ':swordfish' });
  return { address, root, shop: httpOf(address, { auth: `shop:${PASSWORD}` }), client };
}

const bytesOf = (latin1: string): Buffer => Buffer.from(latin1, 'latin1');

/** Follows the links of a listing. Returns each row as `key NAME` or `prefix NAME`, with one character per byte. */
async function listAll(ask: Ask, query: string): Promise<string[]> {
  const rows: Row[] = [];
  for (let next: string | undefined = `?${query}`; next !== undefined;) {
    const { status, text, json, headers } = await ask(`GET /kv${next}`);
    if (status !== 200) throw new Error(text);
    rows.push(...json);
    next = /<(.*)>/.exec(`${headers.link}`)?.[1];
  }
  return rows.map((row) => {
    const [field, name] = typeof row === 'string' ? ['key', row] : (Object.entries(row)[0] as [string, string]);
    return `${field.replace('64', '')} ${Buffer.from(name, field.endsWith('64') ? 'base64' : 'utf8').toString('latin1')}`;
  });
}

test('a key listing with ?delimiter groups keys into the correct folders, for random keys and in both sort orders', async (t) => {
  const { root, client } = await start(t);
  const unit = fc.constantFrom('a', '/', '0', '\0', '\xff');
  const name = fc.oneof(
    { weight: 9, arbitrary: fc.string({ unit, maxLength: 4 }) },
    { weight: 1, arbitrary: fc.string({ unit, maxLength: 3 }).map((end) => 'L'.repeat(1100) + end) },
  );
  const cases = fc.record({
    names: fc.uniqueArray(name, { maxLength: 40, size: 'max' }),
    start: fc.string({ unit, maxLength: 1 }),
    delimiters: fc.constantFrom<string[]>(['/'], ['\xff'], ['//'], ['/', '0'], ['\xff', '\0', '/']),
    limit: fc.integer({ min: 1, max: 8 }),
    flags: fc.subarray(['reverse', 'details', 'local']),
  });
  let run = 0;
  const property = fc.property(cases, async ({ names, start, delimiters, limit, flags }) => {
    run += 1;
    const keys = names.map((one) => `${run}/${one}`).sort();
    await Promise.all(keys.map((key) => client.put(bytesOf(key), 'v')));
    const prefix = `${run}/${start}`;
    const rows = keys
      .filter((key) => key.startsWith(prefix))
      .map((key) => {
        const folder = new RegExp(`^.*?(${delimiters.join('|')})`, 's').exec(key.slice(prefix.length))?.[0];
        return folder === undefined ? `key ${key}` : `prefix ${prefix}${folder}`;
      });
    const expected = [...new Set(flags.includes('reverse') ? rows.reverse() : rows)];
    const parameter = delimiters.length === 1 ? 'delimiter' : 'delimiters';
    const query = `prefix=${percentEncoded(bytesOf(prefix))}&${parameter}=${percentEncoded(bytesOf(delimiters.join('')))}`;
    t.deepEqual(await listAll(root, [query, `limit=${limit}`, ...flags].join('&')), expected);
  });
  await fc.assert(property, { numRuns: 40 });
});

test('a key listing that groups keys into folders by a delimiter reads only a few keys per folder', async (t) => {
  const keys = Array.from(
    { length: 20_000 },
    (_, index) => `${10 + Math.floor(index / 1000)}/${1000 + (index % 1000)}`,
  );
  let [read, nowMs, msPerRead] = [0, 0, 0];
  const readKeys: ReadPage = async ({ from }, limit) => {
    const first = Buffer.from(from).toString();
    const rest = keys.filter((key) => key >= first);
    read += Math.min(limit, rest.length);
    nowMs += msPerRead;
    return { keys: rest.slice(0, limit).map(bytesOf), hasMore: rest.length > limit };
  };
  const ports = { clock: { monotonicMs: () => nowMs }, timers: { atTurnEnd: queueMicrotask } };
  const exchange = { connection: new AbortController() };
  const none = Buffer.alloc(0);
  const folders = new Folders({ key: none, node: { context: { ports } }, exchange } as unknown as Call, [bytesOf('/')]);
  const all = { prefix: none, from: none, to: none, reverse: false };
  t.like(await folders.read(all, 50, readKeys), { keys: { length: 20 }, hasMore: false });
  t.true(read <= 100, `${read} keys were read`);
  msPerRead = 2000;
  t.like(await folders.read(all, 50, readKeys), { keys: { length: 2 }, hasMore: true });
});

test("a GET of a key or a key listing with ?details returns each key's value size, revision and TTL", async (t) => {
  const { root, client } = await start(t);
  const large = { key: 'd/large', bytes: 70_000, revision: `${await client.put('d/large', 'x'.repeat(70_000))}` };
  const small = { key: 'd/small', bytes: 2, revision: `${await client.put('d/small', 'é')}` };
  await client.put('d/sub/timed', '', { ttlMs: 3_600_000 });
  t.deepEqual((await root('GET /kv/d/?details&delimiter=/')).json, [large, small, { prefix: 'd/sub/' }]);
  t.deepEqual((await root('GET /kv/d/?delimiter=/&after=d/large')).json, ['d/small', { prefix: 'd/sub/' }]);
  t.deepEqual((await root('GET /kv/d/?delimiter=/&after=d/sub/a')).json, []);
  const [{ ttlMs }] = (await root('GET /kv/d/sub/?details')).json;
  t.true(ttlMs > 0 && ttlMs <= 3_600_000);
  for (const local of ['', '&local']) {
    t.deepEqual((await root(`GET /kv/d/small?details${local}`)).json, small);
    t.deepEqual((await root(`GET /kv?key=d/small&details&values${local}`)).json, { ...small, value: 'é' });
    t.deepEqual((await root(`GET /kv/d/large?details&values${local}`)).json, large);
  }
  t.is((await root('GET /kv/d/none?details')).status, 404);
  t.is((await root('GET /kv/d/small?details', '', { 'if-match': '"7"' })).status, 412);
  const invalid = [
    '?delimiter',
    '?delimiters',
    '?delimiter=/&delimiters=:',
    `?delimiter=${'x'.repeat(17)}`,
    '?values&details',
    '?values&delimiter=/',
    'small?values',
  ];
  for (const rest of invalid) t.like(await root(`GET /kv/d/${rest}`), { status: 400, json: { code: 'KV_USAGE' } });
});

test('a user cannot see keys without read permission through ?delimiter, ?details or /hot-keys', async (t) => {
  const { address, root, shop, client } = await start(t);
  const keys = ['hr/salary', 'shop/plain', 'shop/\xff\n'].map(bytesOf);
  for (const key of keys) await client.put(key, 'v');
  for (const path of ['/kv/?delimiter=/', '/kv?prefix=shop&delimiter=/', '/kv/hr/?details', '/kv/hr/salary?details'])
    t.is((await shop(`GET ${path}`)).status, 403, path);
  t.deepEqual(await listAll(shop, 'prefix=shop/&delimiter=/&details'), ['key shop/plain', 'key shop/\xff\n']);

  const hotKeys = async (ask: Ask): Promise<string[]> => {
    await Promise.all(keys.map((key) => client.get(key)));
    const { json } = await ask('GET /hot-keys');
    return json.keys.map(({ key, key64 }: Record<string, string>) => key ?? atob(`${key64}`)).sort();
  };
  await until(async () => (await hotKeys(root)).length === 3);
  t.deepEqual(await hotKeys(shop), ['shop/plain', 'shop/\xff\n']);
  t.like((await root('GET /hot-keys')).json, { keys: [{ primary: address }], unreachable: { length: 0 } });
  t.is((await httpOf(address)('GET /hot-keys')).status, 401);
});

test('the hot-key report adds up the reads of a key over all nodes', (t) => {
  const row = { role: 'primary', readsPerSecond: 10, nodes: 1, clients: 2 };
  const copy = { key: 'shop/b', role: 'copy', readsPerSecond: 5, nodes: 0, clients: 0 };
  const nodes = [
    { endpoint: 'a:1', state: 'up', hot: [copy] },
    {
      endpoint: 'b:1',
      state: 'up',
      hot: ['shop/a', 'shop/b', 'shop/\ufffd', 'shop/cut…'].map((key) => ({ ...row, key })),
    },
  ];
  const replied = nodes.map((facts) => ({ address: facts.endpoint, facts }));
  const members = [...replied, { address: 'c:1', facts: null }] as unknown as SurveyedMember[];
  const held = { primary: 'b:1', nodeCopies: 1, nearCaches: 2 };
  t.deepEqual(hotKeysDocument(members, new User('shop', { read: ['shop/'] })), {
    keys: [
      { key: 'shop/b', readsPerSecond: 15, ...held },
      { key: 'shop/a', readsPerSecond: 10, ...held },
    ],
    unreachable: ['c:1'],
  });
});

test('a key listing with ?delimiter and ?details omits no key after a failover', async (t) => {
  t.timeout(120_000);
  const nodes = await servingCluster(t, 24_710);
  await using client = await nodes.connect({ timeoutMs: 30_000 });
  const names = Array.from({ length: 20 }, (_, index) => `${10 + index}`);
  await Promise.all(names.flatMap((name) => [name, `${name}/a`, `${name}/b`]).map((key) => client.put(key, 'v')));
  const ask = httpOf(nodes.endpoints[0] as string);
  const query = 'prefix=&delimiter=/&details&limit=7';
  await nodes.node(2).kill();
  t.true((await ask('GET /hot-keys')).json.unreachable.includes(nodes.endpoints[2]));
  let rows: string[] = [];
  // A page may fail with 503 while the partitions fail over, but a listing that succeeds must be complete.
  await until(async () => {
    rows = await listAll(ask, query).catch(() => []);
    return rows.length > 0;
  });
  t.deepEqual(
    rows,
    names.flatMap((name) => [`key ${name}`, `prefix ${name}/`]),
  );
});
