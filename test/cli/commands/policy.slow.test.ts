/** `keyval policy`, and what the other commands say about quotas. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { isQuotaText } from '../../../src/protocol/error-texts.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { keyval } from '../../helpers/processes.ts';
import { fillQuota, MIB, nodeWithQuotas } from '../../helpers/quotas.ts';
import { PASSWORD } from '../../helpers/users.ts';
import { contentOf, markTime, nodeWithHistory } from '../history/support.ts';

test.serial('policy set changes and removes a quota, and needs --force below the current use', async (t) => {
  t.timeout(120_000);
  const { address } = await readyNode(t, { partitions: 4 });
  await using kv = await connect(address);
  const run = (...args: string[]) => keyval(t, address, ['policy', ...args]);
  t.like(await run(), { code: 0, stdout: 'No policies were found.\n' });
  await fillQuota(kv, 'a', 150);
  t.regex((await run('set', '', 'quota=1M')).stderr, /KV_OUT_OF_MEMORY.*force/);
  t.like(await run('set', '', 'quota=1X'), { code: 2 });
  t.regex((await run('ls', '--force')).stderr, /--force applies to policy set/);
  t.deepEqual(await kv.admin().policies(), []);
  t.like(await run('set', '', 'quota=1M', '--force'), { code: 0, stdout: "set quota=1M for ''\n" });
  t.regex((await run('set', '\x1b[2J\n*', 'quota=2M')).stderr, /not a pattern/);
  const { stdout } = await run('ls');
  t.regex(stdout, /^"" +1\.0 MiB +1\.5 MiB +150% +0 +0 +127\.0\.0\.1:\d+$/m);
  t.regex(stdout, /^"\\u001b\[2J\\n\*" +2\.0 MiB +0 B /m);
  t.is((await run('set', '', 'quota=off')).code, 0);
  t.like(JSON.parse((await run('ls', '--output', 'ndjson')).stdout), { prefix: '\x1b[2J\n*', quotaBytes: 2 * MIB });
  t.regex((await run('rm', 'c/')).stderr, /to remove a policy, run .* quota=off history=inherit/);
  t.regex((await run('set', '{c}/', 'history=3', 'history-ttl=5000')).stderr, /a duration with a unit/);
  t.is((await run('set', '{c}/', 'history=3')).stderr, '');
  t.regex((await run('ls')).stdout, /last 3, for 30d$/m);
  t.regex((await run('set', 'c/', 'history=3')).stderr, /matches other keys than '\{c\}\/'/);
  t.regex((await run('set', '{c}/', 'history=4')).stderr, /--at reaches back to .* applies history=\d+ /);
  t.regex((await run('set', '{c}/', 'history=off')).stderr, /remain until they expire/);
  t.like(await run('set', 'c/', 'eviction=lru'), { code: 2, stdout: '' });
  t.is((await run('set', 'c/', 'quota=1M', 'eviction=lru')).code, 0);
  t.is((await run('set', 'c/x/', 'history=off')).code, 0);
  t.regex((await run('ls')).stdout, /^"c\/" [^\n]* lru$.*^"c\/x\/" +off$/ms);
});

test.serial('policy load restores the output of ls, and changes nothing if the file is invalid', async (t) => {
  t.timeout(120_000);
  const [source, target] = [await readyNode(t, { partitions: 1 }), await readyNode(t, { partitions: 1 })];
  await using from = await connect(source.address);
  await using to = await connect(target.address);
  await from.admin().setPolicy('', { quotaBytes: MIB });
  await from.admin().setPolicy('shop/', { quotaBytes: 2 * MIB, eviction: 'lru', history: 3 });
  await from.admin().setPolicy('shop/tokens/', { history: 'off' });
  const { stdout: saved } = await keyval(t, source.address, ['policy', 'ls', '--output', 'json']);
  const load = (input: string) => keyval(t, target.address, ['policy', 'load', '-'], { input });
  t.regex(
    (await load(saved.replace(`${MIB}`, '7'))).stderr,
    /KV_USAGE: standard input:\d+:\d+: .*no policy was changed/,
  );
  t.regex((await load('{"policies":[{"prefix":"a","quota":1}]}')).stderr, /the field "quota" is unknown/);
  const latin1 = join(folderFor(t), 'latin1.json');
  writeFileSync(latin1, saved.replace('shop/', 'café/'), 'latin1');
  t.regex(
    (await keyval(t, target.address, ['policy', 'load', latin1])).stderr,
    /latin1\.json is not valid UTF-8; save it as UTF-8/,
  );
  const many = Array.from({ length: 65 }, (_, index) => ({ prefix: `${index}/`, quotaBytes: MIB }));
  t.regex((await load(JSON.stringify({ policies: many }))).stderr, /65 policies, but the limit is 64/);
  t.deepEqual(await to.admin().policies(), []);

  // These keys would not fit the quota of the empty prefix, which the file lists first.
  await fillQuota(to, 'shop/', 150);
  const file = join(folderFor(t), 'policies.json');
  writeFileSync(file, saved);
  t.like(await keyval(t, target.address, ['policy', 'load', file]), { code: 0, stdout: 'loaded 3 policies\n' });
  t.like(await to.admin().policies(), [
    { prefix: '', quotaBytes: MIB },
    { prefix: 'shop/', quotaBytes: 2 * MIB, eviction: 'lru', history: 3 },
    { prefix: 'shop/tokens/', history: 'off' },
  ]);
  const tooLow = JSON.stringify({ policies: [{ prefix: 'shop/', quotaBytes: MIB }] });
  t.regex((await load(tooLow)).stderr, /force.*stopped at 'shop\/' after 0 of 1 policy/);
});

test.serial(
  'history and rollback leave exempt keys out, and do not trust the time of a former exemption',
  async (t) => {
    const { kv, run } = await nodeWithHistory(t);
    await kv.put('config/tokens/old', 'saved');
    const at = await markTime();
    await kv.put('config/tokens/old', 'second');
    await kv.admin().setPolicy('config/tokens/', { history: 'off' });
    for (const key of ['config/tokens/old', 'config/tokens/new', 'config/flag']) await kv.put(key, 'bad');
    t.like(await run(`rollback config/tokens/old --at ${at}`), { code: 3 });
    t.like(await run('history config/tokens/new'), { code: 3 });
    t.regex((await run(`rollback --prefix config/ --at ${at}`)).stdout, /restored 0 keys and deleted 1 key/);
    t.deepEqual(await contentOf(kv), { 'config/tokens/old': 'bad', 'config/tokens/new': 'bad' });
    await kv.admin().setPolicy('config/tokens/', { history: 'inherit' });
    t.regex((await run(`rollback --prefix config/tokens/ --at ${at}`)).stderr, /KV_USAGE.*complete only since/);
  },
);

test.serial('status, usage and policy ls show the quotas that the user may read, and exit with 0', async (t) => {
  const { address } = await nodeWithQuotas(t);
  const as = (user: string, ...args: string[]) =>
    keyval(t, address, args, { env: { KEYVAL_USER: user, KEYVAL_PASSWORD: PASSWORD } });
  const status = await as('ops', 'status');
  t.is(status.code, 0);
  t.regex(status.stdout, /^"secret\/" +1\.0 MiB +921\.6 KiB +90% /m);
  t.regex(status.stdout, /use 90 % of the quota of the prefix "secret\/"/);
  for (const args of [['status'], ['usage', 'shop/'], ['usage', 'shop/none/'], ['policy', 'ls']]) {
    const { code, stdout } = await as('shop', ...args);
    t.is(code, 0);
    t.regex(stdout, /^"shop\/" +1\.0 MiB +512\.0 KiB +50% /m);
    t.notRegex(stdout, /secret\/|^"" .*%/m);
  }
  t.notRegex((await as('guest', 'status')).stdout, /quota/i);
  t.regex((await as('shop', 'policy', 'set', 'shop/', 'quota=1G')).stderr, /KV_FORBIDDEN/);
});

test.serial('import and restore name the quota that stops them, and finish when it has been raised', async (t) => {
  t.timeout(180_000);
  const { address } = await readyNode(t, { partitions: 4 });
  await using kv = await connect(address);
  const run = (...args: string[]) => keyval(t, address, args);
  const [backup, rows] = [join(folderFor(t), 'all.kvb'), join(folderFor(t), 'all.ndjson')];
  await fillQuota(kv, 'shop/', 150);
  await run('backup', backup);
  writeFileSync(rows, (await run('export')).stdout);
  for (const command of [
    ['restore', backup],
    ['import', rows],
    ['import', rows, '--concurrency', '1'],
  ]) {
    await kv.deletePrefix('shop/');
    await kv.admin().setPolicy('shop/', { quotaBytes: MIB }, { force: true });
    const { code, stderr } = await run(...command, '--retry-for', '1s');
    t.true(isQuotaText(stderr), stderr);
    t.is(code, 1);
    t.regex(stderr, /KV_OUT_OF_MEMORY: .*shop\/.*keyval policy set/);
    t.notRegex(stderr, /max-memory/);
    await kv.admin().setPolicy('shop/', { quotaBytes: 2 * MIB });
    t.like(await run(...command, ...(stderr.includes('--resume') ? ['--resume'] : [])), { code: 0 });
    t.is((await kv.admin().usage(Buffer.from('shop/'))).root.keys, 150);
  }
});
