/** Tests `keyval rollback`. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { folderFor } from '../../helpers/notes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';
import { contentOf, markTime, nodeWithHistory, ok, versionsOf } from '../history/support.ts';

test.serial('rollback --to restores a revision or an absence, and respects its condition and fence', async (t) => {
  const { kv, run } = await nodeWithHistory(t);
  const good = await kv.put('config/k', 'good');
  const bad = await kv.put('config/k', 'bad');
  t.is((await run(`rollback config/k --to ${good} --if-revision ${good}`)).code, 4);
  t.is((await run(`rollback config/k --to ${good} --fence 1`)).code, 6);
  t.is((await run('rollback config/k --to 7')).code, 3);
  const restored = await run(`rollback config/k --to ${good} --if-revision ${bad}`);
  const entry = await kv.getEntry('config/k');
  t.deepEqual([restored, entry?.value], [ok(`${entry?.revision}\n`), 'good']);
  t.deepEqual(await run('rollback config/k --to 0 --output ndjson'), ok('{"key":"config/k","revision":"0"}\n'));
  t.is(await kv.get('config/k'), null);
});

test.serial('one command undoes del --prefix of 10,000 keys, and a mirror follows it', async (t) => {
  const { kv, run } = await nodeWithHistory(t);
  await kv.load(Array.from({ length: 10_000 }, (_, n) => `{"key":"config/${n}","value":"v${n}"}\n`).join(''));
  await kv.put('config/large', 'x'.repeat(2_000_000));
  await kv.put('config/empty', '');
  const before = await contentOf(kv);
  await using mirror = await kv.mirror('config/');
  const at = await markTime();
  t.deepEqual(await run('del --prefix config/'), ok('deleted 10002 keys\n'));
  await mirror.sync();
  t.is(mirror.size, 0);
  t.deepEqual(await run(`rollback --prefix config/ --at ${at}`), ok('restored 10002 keys and deleted 0 keys\n'));
  await mirror.sync();
  t.deepEqual(Object.fromEntries(mirror), before);
  t.deepEqual(await run(`rollback --prefix config/ --at ${at}`), ok('restored 0 keys and deleted 0 keys\n'));
  t.deepEqual(await versionsOf(kv, 'config/7'), [null, 'v7', null]);
});

test.serial('rollback --at previews and undoes a bad import, and can itself be undone', async (t) => {
  const { kv, run } = await nodeWithHistory(t);
  for (const key of ['config/a', 'config/ab', 'config/{tag}/b', 'config/same']) await kv.put(key, 'good');
  const good = await contentOf(kv);
  const beforeImport = await markTime();
  const rows = ['a', '{tag}/b', 'new\\u001b'].map((name) => `{"key":"config/${name}","value":"bad"}\n`).join('');
  t.is((await run('import -', { input: `${rows}{"key":"config/same","value":"good"}\n` })).code, 0);
  const imported = await contentOf(kv);
  const command = `rollback --prefix config/ --at ${beforeImport}`;
  t.deepEqual(
    await run(`${command} --dry-run`),
    ok(
      'restore\tconfig/a\ndelete\tconfig/new\\x1b\nrestore\tconfig/{tag}/b\n',
      `keyval: nothing was written; --at ${beforeImport} restores 2 keys and deletes 1 key\n`,
    ),
  );
  const [, deletion] = JSON.parse((await run(`${command} --dry-run --output json`)).stdout);
  t.deepEqual(deletion, { key: 'config/new\x1b', action: 'delete', revision: '0' });
  t.deepEqual(await contentOf(kv), imported);
  const beforeRollback = await markTime();
  t.deepEqual(JSON.parse((await run(`${command} --output json`)).stdout), {
    prefix: 'config/',
    atMs: Date.parse(beforeImport),
    restored: 2,
    deleted: 1,
    skipped: 0,
  });
  t.deepEqual(await contentOf(kv), good);
  t.is((await run(`rollback --prefix config/ --at ${beforeRollback}`)).code, 0);
  t.deepEqual(await contentOf(kv), imported);
});

test.serial(
  'imports and restores leave out and count the records of keys that have a history, and write the others',
  async (t) => {
    const [source, { kv, run }] = [await nodeWithHistory(t), await nodeWithHistory(t)];
    await source.kv.admin().setPolicy('other/', { history: 5 });
    // The record of the large value is too long for a LOAD request.
    for (const value of ['x'.repeat(1_100_000), 'v2'])
      for (const key of ['config/k', 'other/k']) await source.kv.put(key, value);
    const [file, backup] = ['export', 'backup'].map((name) => join(folderFor(t), name));
    for (const line of [`export ${file}`, `backup ${backup}`]) t.is((await source.run(line)).code, 0);
    const json = async (line: string): Promise<object> => JSON.parse((await run(`${line} --output json`)).stdout);
    t.like(await json(`restore ${backup}`), { restored: 4, leftOut: 2, skipped: 0 });
    t.like(await json(`restore --compare ${backup}`), { same: 4, missing: 0, leftOut: 2 });
    t.like(await json(`import ${file}`), { rows: 4, failed: 0, leftOut: 2 });
    t.regex(
      (await run(`import --concurrency 1 ${file}`)).stdout,
      /imported 4 rows.*0 failed, 2 saved versions left out/,
    );
    const short = readFileSync(file as string, 'utf8')
      .split('\n')
      .filter((line) => line.length < 1000);
    t.deepEqual(await kv.load(short.join('\n')), { rows: 3, failed: 0, failures: [], leftOut: 1 });
    t.deepEqual(await versionsOf(kv, 'config/k'), [null]);
    t.is((await versionsOf(kv, 'other/k')).filter((value) => value?.startsWith('x')).length, 1);
  },
);

test.serial('rollback KEY --at affects no longer key, and accepts a duration', async (t) => {
  const { kv, run } = await nodeWithHistory(t);
  for (const key of ['config/a', 'config/ab']) await kv.put(key, 'old');
  const at = await markTime();
  for (const key of ['config/a', 'config/ab']) await kv.put(key, 'new');
  t.deepEqual(await run('rollback config/a --at 0s'), ok('restored 0 keys and deleted 0 keys\n'));
  t.deepEqual(await run(`rollback config/a --at ${at}`), ok('restored 1 key and deleted 0 keys\n'));
  t.deepEqual(await contentOf(kv), { 'config/a': 'old', 'config/ab': 'new' });
});

test.serial('rollback --at reports the keys that it cannot restore safely, and exits with 4', async (t) => {
  const { kv, run } = await nodeWithHistory(t);
  for (const name of ['busy', 'ephemeral', 'got-ttl', 'overwritten']) await kv.put(`config/${name}`, 'old');
  for (const name of ['had-ttl', 'has-ttl']) await kv.put(`config/${name}`, 'old', { ttlMs: 600_000 });
  const at = await markTime();
  for (let count = 0; count < 6; count += 1) await kv.put('config/busy', count % 2 === 0 ? 'other' : 'new');
  await kv.expire('config/got-ttl', 600_000);
  for (const name of ['overwritten', 'has-ttl']) await kv.put(`config/${name}`, 'new', { ttlMs: 600_000 });
  for (const name of ['had-ttl', '.keep', 'member']) await kv.put(`config/${name}`, 'new');
  for (const name of ['ephemeral', 'member']) {
    await kv.delete(`config/${name}`);
    await kv.register(`config/${name}`, 'new');
  }
  const notes = [
    "skipped 'config/busy': its history may no longer reach back to that time; look for the version with keyval history, and use --to",
    "skipped 'config/ephemeral': it is now ephemeral",
    "skipped 'config/had-ttl': it had a TTL at that time or later, and the history does not save such values; --force deletes it",
    "skipped 'config/overwritten': its value has a TTL and is therefore not in the history; --force overwrites it",
    'the rollback ignores 1 key without a history',
    "the rollback leaves 2 keys with a TTL, whose changes the history does not record: 'config/has-ttl', 'config/member'",
    'KV_CONFLICT: the rollback is incomplete: it skips 4 keys',
  ].map((line) => `keyval: ${line}\n`);
  const preview = await run(`rollback --prefix config/ --at ${at} --dry-run`);
  t.like(preview, {
    code: 4,
    stdout:
      'skip\tconfig/busy\nskip\tconfig/ephemeral\nrestore\tconfig/got-ttl\nskip\tconfig/had-ttl\nskip\tconfig/overwritten\n',
  });
  t.like(await run(`rollback --prefix config/ --at ${at}`), {
    code: 4,
    stdout: 'restored 1 key and deleted 0 keys\n',
    stderr: notes.join(''),
  });
  const untouched = ['.keep', 'busy', 'ephemeral', 'had-ttl', 'has-ttl', 'member', 'overwritten'];
  t.deepEqual(await contentOf(kv), {
    ...Object.fromEntries(untouched.map((name) => [`config/${name}`, 'new'])),
    'config/got-ttl': 'old',
  });
  t.regex((await run('history config/had-ttl')).stdout, /^0\t.*\t\(had a TTL\)\n$/);
  t.like(JSON.parse((await run('history config/had-ttl --output json')).stdout), [{ revision: '0', hadTtl: true }]);
  t.deepEqual(await run(`rollback config/had-ttl --at ${at} --force`), ok('restored 0 keys and deleted 1 key\n'));
  t.deepEqual(await versionsOf(kv, 'config/had-ttl'), ['new', null]);
  t.is((await run(`rollback config/overwritten --at ${at} --force`)).code, 0);
  for (const key of ['config/got-ttl', 'config/overwritten'])
    t.like(await kv.getEntry(key), { value: 'old', ttlMs: null });
});

test.serial('rollback --at applies the longest policy to each key, and ignores keys without one', async (t) => {
  const { kv, run } = await nodeWithHistory(t);
  await kv.admin().setPolicy('config/short/', { history: 1 });
  await kv.admin().setPolicy('config/late/', { history: 'off' });
  const keys = ['config/k', 'config/late/k', 'config/short/k', 'configuration'];
  for (const key of keys) await kv.put(key, 'old');
  const at = await markTime();
  await kv.admin().setPolicy('config/late/', { history: 9 });
  for (const value of ['other', 'new']) for (const key of keys) await kv.put(key, value);
  const { code, stderr } = await run(`rollback --prefix config --at ${at}`);
  t.is(code, 4);
  t.regex(
    stderr,
    /late\/k.*\n.*short\/k.*\n.*ignores 1 key .*\n.*2 keys; the history of 'config\/late\/' is complete only/,
  );
  t.deepEqual(Object.values(await contentOf(kv, 'config')), ['old', 'new', 'new', 'new']);
  t.is((await run(`rollback --prefix config/late/ --at ${at}`)).code, 2);
});

test.serial('rollback rejects a time that the history does not cover, and invalid arguments', async (t) => {
  const { kv, run } = await nodeWithHistory(t);
  await kv.admin().setPolicy('brief/', { history: 5, historyTtlMs: 1000 });
  const at = await markTime();
  await kv.put('config/k', 'v');
  await sleep(1000);
  const cases: [string, number, RegExp][] = [
    [
      '--prefix config/ --at 1h',
      2,
      /'config\/' is complete only since .*Z, because its recording started or restarted then/,
    ],
    [`--prefix brief/ --at ${at}`, 2, /because its TTL is 1s/],
    [`--prefix other/ --at ${at}`, 3, /no policy records the changes of the prefix 'other\/'/],
    ['config/k --at 2999-01-01T00:00Z', 2, /must be in the past/],
    ['config/k --at 2026-01-01T00:00', 2, /valid time with a zone/],
    ['config/k --at 1767225600', 2, /duration with a unit/],
    [`--prefix= --at ${at}`, 2, /must not be empty/],
    ['--prefix config/ --to 0', 2, /--prefix needs --at/],
    ['config/k --to 0 --dry-run', 2, /--dry-run needs --at/],
    [`config/k --at ${at} --fence 1`, 2, /--fence needs --to/],
    [`config/k --at ${at} --to 0`, 2, /either --to REVISION or --at TIME/],
    ['config/.keep --to 0', 2, /KV_BAD_KEY/],
    ['config/k --to 10m', 2, /that keyval history KEY lists, got '10m'; for a time, use --at/],
    ['plain --to 0', 3, /no policy records the changes of the key 'plain'/],
    [`config/ --at ${at.replace('Z', '+0000')}`, 0, /no key or version matches the key 'config\/'.*use --prefix/],
  ];
  for (const [line, code, message] of cases) {
    const ended = await run(`rollback ${line}`);
    t.is(ended.code, code, line);
    t.regex(ended.stderr, message);
  }
  t.is(await kv.get('config/k'), 'v');
});

test.serial(
  'a rollback that fails at a quota advises against a purge, and succeeds once the quota is raised',
  async (t) => {
    const { kv, run } = await nodeWithHistory(t);
    await kv.admin().setPolicy('config/', { quotaBytes: 2 ** 20 });
    await kv.put('config/k', 'g'.repeat(400_000));
    const at = await markTime();
    await kv.put('config/k', 'b'.repeat(400_000));
    t.regex((await run(`rollback config/k --at ${at}`)).stderr, /quota exceeded.*raise the limit.*do not purge/);
    t.like(await run('policy set config/ quota=2MiB'), { code: 0, stderr: '' });
    t.like(await run(`rollback config/k --at ${at}`), { code: 0 });
    t.is(await kv.get('config/k'), 'g'.repeat(400_000));
  },
);

test.serial('a restricted user lists, rolls back and purges only its own keys', async (t) => {
  const users = join(folderFor(t), 'users.json');
  const own = ['config/shop/'];
  writeFileSync(
    users,
    usersText([
      { name: 'shop', read: ['config/news/', ...own], write: own },
      { name: 'all', read: [''], write: [''] },
    ]),
  );
  const { kv, run } = await nodeWithHistory(t, { users, secret: 'the secret of the history tests' });
  const asShop = (line: string) => run(line, { env: { KEYVAL_USER: 'shop', KEYVAL_PASSWORD: PASSWORD } });
  const keys = ['config/bank/k', 'config/news/k', 'config/shop/k'];
  for (const key of keys) await kv.put(key, 'old');
  const at = await markTime();
  await kv.atomic(['a', 'b'].map((name) => ({ put: `config/shop/{t}${name}`, value: 'new' })));
  for (const key of keys) await kv.put(key, 'new');
  t.regex((await asShop('history config/shop/{t}a')).stdout, /^0\t.*\(absent\)\n$/);
  t.is((await asShop(`rollback --prefix config/shop/ --at ${at} --dry-run`)).code, 0);
  t.deepEqual(await asShop(`rollback --prefix config/shop/ --at ${at}`), ok('restored 1 key and deleted 2 keys\n'));
  const forbidden = ['config/', 'config/news/'].flatMap((prefix) => [
    `rollback --prefix ${prefix} --at ${at}`,
    `history --purge --prefix ${prefix}`,
  ]);
  for (const line of [...forbidden, 'history config/bank/k'])
    t.regex((await asShop(line)).stderr, /KV_FORBIDDEN/, line);
  t.regex(
    (await asShop('history --purge config/news/k')).stderr,
    /lacks the permission 'write' for 'config\/news\/k';.*nothing was purged/,
  );
  t.deepEqual(await asShop('history --purge --prefix config/shop/'), ok('purged 7 versions\n'));
  t.deepEqual(Object.values(await contentOf(kv)), ['new', 'new', 'old']);
  t.deepEqual(await versionsOf(kv, 'config/news/k'), ['old', null]);
  const afterPurge = await asShop(`rollback --prefix config/shop/ --at ${at}`);
  t.is(afterPurge.code, 4);
  t.regex(afterPurge.stderr, /skipped 'config\/shop\/k': .*purged/);
  const asAll = { env: { KEYVAL_USER: 'all', KEYVAL_PASSWORD: PASSWORD } };
  t.like(await run(`rollback --prefix config/ --at ${at}`, asAll), {
    code: 4,
    stdout: 'restored 2 keys and deleted 0 keys\n',
  });
});

test.serial(
  'a rollback to a time before a purge names the purged keys, even deleted ones, and restores the others',
  async (t) => {
    const { kv, run } = await nodeWithHistory(t);
    const keys = ['config/gone', 'config/k', 'config/k2', 'config/rewritten'];
    for (const key of keys) await kv.put(key, 'old');
    const before = await markTime();
    for (const key of keys) await kv.put(key, 'bad');
    await kv.delete('config/gone');
    for (const key of ['gone', 'k', 'rewritten', 'typo']) t.is((await run(`history --purge config/${key}`)).code, 0);
    t.is((await run('history --purge config/k2 --dry-run')).code, 0);
    const later = await markTime();
    await kv.put('config/rewritten', 'worse');
    const preview = await run(`rollback --prefix config/ --at ${before} --dry-run --output json`);
    t.like(JSON.parse(preview.stdout), [
      { key: 'config/k', reason: 'purged' },
      { key: 'config/k2', action: 'restore' },
      { key: 'config/rewritten', reason: 'purged' },
      { key: 'config/gone', reason: 'purged' },
    ]);
    const { code, stderr } = await run(`rollback --prefix config/ --at ${before} --force`);
    t.is(code, 4);
    t.regex(stderr, /skipped 'config\/gone': .*purged.*\n.*it skips 3 keys\n$/);
    t.deepEqual(Object.values(await contentOf(kv)), ['bad', 'old', 'worse']);
    t.deepEqual(await run(`rollback --prefix config/ --at ${later}`), ok('restored 2 keys and deleted 0 keys\n'));
    t.deepEqual(Object.values(await contentOf(kv)), ['bad', 'bad', 'bad']);
  },
);

test.serial('a purged prefix of deleted keys makes a rollback incomplete, unless the prefix is exempt', async (t) => {
  const { kv, run } = await nodeWithHistory(t);
  for (const key of ['config/old/a', 'config/old/b']) await kv.put(key, 'v');
  const at = await markTime();
  await kv.deletePrefix('config/old/');
  t.is((await run('history --purge --prefix config/')).code, 0);
  const [ofPrefix, ofKey] = [
    await run(`rollback --prefix config/ --at ${at}`),
    await run(`rollback config/old/a --at ${at}`),
  ];
  t.deepEqual([ofPrefix.code, ofKey.code], [4, 4]);
  t.regex(ofPrefix.stderr, /incomplete: a purge under 'config\/old\/'/);
  t.regex(ofKey.stderr, /skipped 'config\/old\/a': .*purged/);
  t.is((await run(`rollback --prefix config/other/ --at ${at}`)).code, 0);
  await kv.admin().setPolicy('config/old/', { history: 'off' });
  t.is((await run(`rollback --prefix config/ --at ${at}`)).code, 0);
});

test.serial('with --force, a rollback restores the keys under a purged prefix, and remains incomplete', async (t) => {
  const { kv, run } = await nodeWithHistory(t);
  for (const key of ['config/a', 'config/b']) await kv.put(key, 'old');
  const at = await markTime();
  await kv.put('config/a', 'new');
  t.is((await run('history --purge --prefix config/')).code, 0);
  await kv.put('config/b', 'bad');
  t.regex((await run(`rollback --prefix config/ --at ${at}`)).stderr, /it skips 2 keys.*--force uses those/);
  for (const selection of ['config/a', '--prefix config/']) {
    const { code, stderr } = await run(`rollback ${selection} --at ${at} --force`);
    t.is(code, 4, selection);
    t.regex(stderr, /incomplete: a purge under 'config\/'/);
  }
  t.deepEqual(Object.values(await contentOf(kv)), ['new', 'old']);
});
