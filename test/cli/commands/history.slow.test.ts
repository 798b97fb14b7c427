/** Tests `keyval history`, and how the other commands treat the records of a history. */
import { join } from 'node:path';
import test from 'ava';
import type { Client } from '../../../src/index.ts';
import { folderFor } from '../../helpers/notes.ts';
import { contentOf, nodeWithHistory, ok, versionsOf } from '../history/support.ts';

/** Writes keys until not even a small one fits. */
async function fill(kv: Client): Promise<void> {
  let count = 0;
  for (const length of [50_000, 1000, 0]) {
    try {
      for (;;) await kv.put(`config/${count++}`, 'v'.repeat(length));
    } catch (error) {
      if ((error as { code: string }).code !== 'KV_OUT_OF_MEMORY') throw error;
    }
  }
}

test.serial('history prints revisions, times and escaped values, or JSON', async (t) => {
  const { kv, run } = await nodeWithHistory(t);
  const text = await kv.put('config/k', 'a\tb\n\x1b[2J');
  const binary = await kv.namespace('', { codec: 'buffer' }).put('config/k', Uint8Array.of(0xff, 0));
  await kv.put('config/k', 'current');
  const times = await Array.fromAsync(kv.history('config/k'), ({ replacedAt }) => replacedAt);
  const [newest, middle, oldest] = times.map((time) => time.toISOString());
  const first = `${binary}\t${newest}\t\\xff\\x00\n`;
  t.deepEqual(
    await run('history config/k'),
    ok(`${first}${text}\t${middle}\ta\\tb\\n\\x1b[2J\n0\t${oldest}\t(absent)\n`),
  );
  t.deepEqual(await run(`history --base64-key ${btoa('config/k')} --limit 1`), ok(first));
  t.deepEqual(JSON.parse((await run('history config/k --output json')).stdout), [
    { revision: `${binary}`, replacedAtMs: Number(times[0]), valueBase64: '/wA=' },
    { revision: `${text}`, replacedAtMs: Number(times[1]), value: 'a\tb\n\x1b[2J' },
    { revision: '0', replacedAtMs: Number(times[2]), value: null },
  ]);
});

test.serial('history explains an empty list and a missing policy, and rejects invalid arguments', async (t) => {
  const { kv, run } = await nodeWithHistory(t);
  t.deepEqual(await run('history config/k'), ok('', "keyval: the key 'config/k' has no previous values\n"));
  await kv.put('config/k', 'v');
  await kv.admin().setPolicy('config/', { history: 'off' });
  const cases: [string, number, RegExp][] = [
    ['config/k', 0, /no policy records the changes of the key 'config\/k' any more/],
    ['other', 3, /keyval policy set PREFIX history=10/],
    ['config/{}', 2, /cannot have a history/],
    ['--limit 1', 2, /missing KEY;/],
    ['--prefix config/', 2, /--prefix needs --purge/],
    ['--purge', 2, /missing KEY or --prefix/],
    ['--purge --prefix=', 2, /must not be empty/],
    ['--purge config/k --limit 1', 2, /--limit cannot be combined with --purge/],
  ];
  for (const [line, code, message] of cases) {
    const ended = await run(`history ${line}`);
    t.is(ended.code, code, line);
    t.regex(ended.stderr, message);
  }
});

test.serial('history --purge deletes only the well-formed records of its keys, also after history=off', async (t) => {
  const { kv, run } = await nodeWithHistory(t);
  const keys = ['config/a', 'config/ab', 'config/b'];
  for (const key of [...keys, ...keys]) await kv.put(key, 'v');
  const malformed = ['.keyval-history/config/a\0{config/a}note', '.keyval-history/config/note'];
  for (const key of malformed) await kv.put(key, 'mine');
  t.deepEqual(await run('history --purge config/a'), ok('purged 2 versions\n'));
  await kv.admin().setPolicy('config/', { history: 'off' });
  const command = 'history --purge --prefix config/';
  t.deepEqual(await run(`${command} --dry-run`), ok('nothing was purged; without --dry-run, this purges 4 versions\n'));
  t.deepEqual(
    await run(`${command} --output ndjson`),
    ok('{"prefix":"config/","purged":4,"unconfirmed":[],"left":[]}\n'),
  );
  t.deepEqual(Object.keys(await contentOf(kv, '')), [...malformed, ...keys]);
});

for (const limit of ['node', 'quota'])
  test.serial(`history --purge frees memory when the ${limit} is full`, async (t) => {
    const { kv, run } = await nodeWithHistory(t, limit === 'node' ? { maxMemoryBytes: 2 ** 24 } : {});
    if (limit === 'quota') await kv.admin().setPolicy('config/', { quotaBytes: 2 ** 20 });
    for (let count = 0; count < 6; count += 1) await kv.put('config/k', 'v'.repeat(60_000));
    await fill(kv);
    t.like(await run('history --purge --prefix config/'), { code: 0, stderr: '' });
    t.deepEqual(await contentOf(kv, '.keyval-history/'), {});
    await t.notThrowsAsync(kv.put('config/new', 'v'));
  });

test.serial('records survive export and backup, and scan and usage print their names harmlessly', async (t) => {
  const { kv, run } = await nodeWithHistory(t);
  for (const value of ['a', 'b', 'c']) await kv.put('config/k', value);
  for (const line of ['scan', 'range --keys-only', 'usage', 'export']) {
    const { stdout, code } = await run(line);
    t.deepEqual([code, stdout.includes('.keyval-history/'), stdout.includes('\0')], [0, true, false], line);
  }
  t.is((await run('del --prefix=')).code, 2);
  const folder = folderFor(t);
  for (const [save, load] of [
    ['export', 'import'],
    ['backup', 'restore'],
  ] as const) {
    const file = join(folder, `${save}.${save === 'export' ? 'ndjson' : 'kvb'}`);
    t.is((await run(`${save} ${file}`)).code, 0);
    const copy = await nodeWithHistory(t, { partitions: 2 });
    await copy.kv.admin().setPolicy('config/', { history: 'off' });
    t.is((await copy.run(`${load} ${file}`)).code, 0);
    t.deepEqual(await Array.fromAsync(copy.kv.history('config/k')), await Array.fromAsync(kv.history('config/k')));
    await copy.kv.admin().setPolicy('config/', { history: 5 });
    await copy.kv.put('config/k', 'd');
    t.deepEqual(await versionsOf(copy.kv, 'config/k'), ['c', 'b', 'a', null], load);
  }
});
