/** Counting keys by prefix on a real node, through the client, the command's text and HTTP. */
import test from 'ava';
import { usageText } from '../../../src/cli/commands/usage.ts';
import { requestJson } from '../../../src/client/requests/body-request.ts';
import { type UsageDocument, usageDocument } from '../../../src/documents/usage-json.ts';
import type { Client } from '../../../src/index.ts';
import { forEachItem } from '../../../tools/load.ts';
import { connect } from '../../helpers/connect.ts';
import { httpOf } from '../../helpers/http.ts';
import { readyNode } from '../../helpers/node.ts';
import { secretFile } from '../../helpers/secret-file.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';

const count = async (kv: Client, prefix = ''): Promise<UsageDocument> =>
  usageDocument(await kv.admin().usage(Buffer.from(prefix)));

for (const partitions of [1, 4096])
  test.serial(`usage finds the large folders among 20,000 small ones in ${partitions} partitions`, async (t) => {
    const node = await readyNode(t, { partitions });
    await using kv = await connect([node.address]);
    const ids = Array.from({ length: 20_000 }, (_, index) => `${10_000 + index}`);
    await forEachItem(ids, 200, (id) => kv.put(`user:${id}:name`, ''));
    await forEachItem(ids.slice(0, 2000), 200, (id) => kv.put(`{shop}/carts/${id}`, 'ab', { ttlMs: 3_600_000 }));
    await kv.put('user:9:film', 'v'.repeat(999_989));
    await kv.put('flat', '');
    const found = await count(kv);
    t.deepEqual(found.total, { keys: 22_002, bytes: 1_340_004, keysWithoutTtl: 20_002, bytesWithoutTtl: 1_300_004 });
    t.deepEqual(
      found.prefixes.map(({ prefix, keys, bytes, estimated }) => [prefix, keys, bytes, estimated]),
      [
        ['user:', 20_001, 1_300_000, false],
        ['user:9:', 1, 1_000_000, true],
        ['{shop}/', 2000, 40_000, false],
        ['{shop}/carts/', 2000, 40_000, false],
      ],
    );
    t.like(found, {
      other: { keys: 1, bytes: 4 },
      largestKeys: [{ key: 'user:9:film', hasTtl: false }, { hasTtl: true }],
    });
    t.regex(usageText(found), /~976.6 KiB +~1 +75% +100% +user:9:\n.*keyval usage 'user:'/s);
    t.is((await count(kv, '{shop}/')).total.keys, 2000);
    t.true((await kv.admin().usage(Buffer.from('user:'))).root.children.size < 2000);
  });

test.serial('usage escapes binary names, pages through the longest keys and rejects bad input', async (t) => {
  const node = await readyNode(t, { partitions: 1 });
  await using kv = await connect([node.address]);
  const ask = httpOf(node.address);
  t.is(usageText(await count(kv)), 'No keys were found.');
  await kv.put(Buffer.from('\x1b\xff/a', 'latin1'), '');
  t.regex(usageText(await count(kv)), /\\x1b\\xff\/\n.*keyval usage --base64-key G\/8v/s);
  await kv.put('seat-1', 'taken');
  t.like((await ask('GET /usage?delimiters=-&limit=1')).json, { prefixes: [{ prefix: 'seat-' }], other: { keys: 1 } });
  const long = '/'.repeat(60_000);
  for (let index = 0; index < 30; index += 1) await kv.put(`${long}${index}`.padEnd(65_535, '/'), '');
  t.like(await count(kv, long), { total: { keys: 30 }, largestKeys: [{ bytes: 65_535, truncated: true }] });
  await t.throwsAsync(count(kv, long + long), { code: 'KV_BAD_KEY' });
  for (const query of ['limit=0', 'limit=201', 'delimiters=']) t.is((await ask(`GET /usage?${query}`)).status, 400);
  const send = (fields: object): Promise<unknown> =>
    requestJson(
      kv.dispatcher,
      { command: 'usage', prefix: '', delimiters: '', from: '', partitions: [9], ...fields },
      { partition: 0, deadlineMs: kv.dispatcher.ports.clock.monotonicMs() + 60_000 },
    );
  t.like(await send({}), { passed: 1, skipped: [9] });
  for (const fields of [{ from: '?' }, { prefix: 1 }, { partitions: [-1] }, { partitions: Array(1025).fill(0) }])
    await t.throwsAsync(send(fields), { code: 'KV_BAD_REQUEST' });
});

test.serial('a user can count only the keys that it may read, even as an administrator', async (t) => {
  const users = secretFile(t, usersText([{ name: 'shop', read: ['shop/'], write: [''], admin: [''] }]));
  const node = await readyNode(t, { secret: 'the secret of the usage tests', users });
  await using kv = await connect([node.address], { user: 'shop', password: PASSWORD });
  const ask = httpOf(node.address, { auth: `shop:${PASSWORD}` });
  for (const key of ['shop', 'shop/a', 'shop0']) await kv.put(key, '');
  for (const prefix of ['', 'shop']) {
    await t.throwsAsync(count(kv, prefix), { code: 'KV_FORBIDDEN' });
    t.is((await ask(`GET /usage?prefix=${prefix}`)).status, 403);
  }
  const found = await count(kv, 'shop/');
  t.deepEqual(
    found.largestKeys.map(({ key }) => key),
    ['shop/a'],
  );
  t.deepEqual((await ask('GET /usage?prefix=shop/')).json, found);
});

test.serial('usage works on a node that is too full for writes', async (t) => {
  const node = await readyNode(t, { partitions: 1, maxMemoryBytes: 32 * 2 ** 20 });
  await using kv = await connect([node.address]);
  let keys = 0;
  const fill = async (): Promise<void> => {
    for (; keys < 10_000; keys += 1) await kv.put(`big/${keys}`, 'v'.repeat(100_000));
  };
  await t.throwsAsync(fill, { code: 'KV_OUT_OF_MEMORY' });
  t.like(await count(kv), { complete: true, prefixes: [{ prefix: 'big/', keys }] });
});
