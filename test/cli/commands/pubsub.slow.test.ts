/** Tests `keyval publish` and `keyval subscribe` as processes. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { servingCluster } from '../../helpers/process-cluster.ts';
import { keyval, startKeyval } from '../../helpers/processes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';

const PORT = 21_470;

test.serial('subscribe prints published messages and can resume from a cursor', async (t) => {
  const { address } = await readyNode(t);
  const text = startKeyval(t, address, ['subscribe', '--prefix', 'news/', '--exit-after', '2']);
  const json = startKeyval(t, address, ['subscribe', 'news/b', '--output', 'ndjson']);
  await Promise.all([text.printed(/^live\n/), json.printed(/"live"/)]);
  t.regex((await keyval(t, address, ['publish', 'news/a', 'x\ny'])).stdout, /^\d+\n$/);
  await text.printed(/message/);
  const sent = await keyval(t, address, ['publish', 'news/b', '-', '--output', 'json'], { input: Uint8Array.of(0xff) });
  t.like(await text.ended, { code: 0, stdout: 'live\nmessage\tnews/a\tx\\ny\nmessage\tnews/b\t\\xff\n', stderr: '' });

  await json.printed(/"message"/);
  json.child.kill('SIGINT');
  t.like(await json.ended, { code: 130, stderr: '' });
  const message = { type: 'message', ...JSON.parse(sent.stdout), channel: 'news/b', valueBase64: '/w==' };
  t.like(json.log, [{ type: 'live' }, message]);
  const after = ['--after', `${json.log[0]?.cursor}`, '--exit-after', '1'];
  t.is((await keyval(t, address, ['subscribe', 'news/b', ...after])).stdout, 'live\nmessage\tnews/b\t\\xff\n');
  t.is((await keyval(t, address, ['subscribe', 'news/b', '--prefix', 'news/'])).code, 2);
  t.is((await keyval(t, address, ['publish', 'news/b', 'v', '--fence', '1'])).code, 6);
});

test.serial('--prefix treats `*` as a literal character and warns that it is not a wildcard', async (t) => {
  const { address } = await readyNode(t);
  const stderr = 'keyval: --prefix is not a pattern, so its * matches only a literal *\n';
  for (const command of [['scan'], ['range'], ['watch', '--once']])
    t.like(await keyval(t, address, [...command, '--prefix', 'news/*']), { code: 0, stderr }, command[0]);
  const subscriber = startKeyval(t, address, ['subscribe', '--prefix', 'news/*', '--exit-after', '1']);
  await subscriber.printed(/^live\n/);
  await keyval(t, address, ['publish', 'news/*', 'literal']);
  t.like(await subscriber.ended, { code: 0, stdout: 'live\nmessage\tnews/*\tliteral\n', stderr });

  const repeated = await keyval(t, address, ['subscribe', '--prefix', 'a/', '--prefix', 'b/']);
  t.like(repeated, { code: 2, stdout: '' });
  t.regex(repeated.stderr, /--prefix can be given only once/);
});

test.serial('publish, subscribe, ttl and del --prefix enforce the permissions of a user', async (t) => {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText([{ name: 'anna', read: ['a/'], write: ['a/'] }]));
  const { address } = await readyNode(t, { secret: 's', users });
  const run = (...args: string[]): ReturnType<typeof keyval> =>
    keyval(t, address, args, { env: { KEYVAL_USER: 'anna', KEYVAL_PASSWORD: PASSWORD } });
  t.is((await run('publish', 'a/1', 'v')).code, 0);
  t.is((await run('del', '--prefix', 'a/')).code, 0);
  for (const line of ['publish b/1 v', 'subscribe --prefix a', 'ttl b/1', 'del --prefix a']) {
    const { code, stdout, stderr } = await run(...line.split(' '));
    t.deepEqual([code, stdout], [1, ''], line);
    t.regex(stderr, /^keyval: KV_FORBIDDEN: .*\n$/);
  }
});

test.serial(
  'the commands publish, subscribe, ttl and del --prefix still succeed after the primary is killed',
  async (t) => {
    t.timeout(120_000);
    const cluster = await servingCluster(t, PORT, { args: ['--partitions', '4'] });
    await using kv = await cluster.connect({ timeoutMs: 60_000 });
    const start = (...args: string[]): ReturnType<typeof startKeyval> =>
      startKeyval(t, cluster.endpoints.join(), [...args, '--timeout', '60s']);
    const subscriber = start('subscribe', 'news', '--exit-after', '2');
    await subscriber.printed(/live\n/);
    await Promise.all([
      kv.publish('news', 'before'),
      ...['{news}a', '{news}b', '{news}'].map((key) => kv.put(`old/${key}`, 'v')),
      kv.put('news', 'v'),
    ]);
    await cluster.node(cluster.endpoints.indexOf(`${(await kv.locate('news')).primary}`)).kill();
    const runs = [start('publish', 'news', 'after'), start('ttl', 'news'), start('del', '--prefix', 'old/')];
    t.like(await Promise.all(runs.map(({ ended }) => ended)), [
      { code: 0 },
      { stdout: 'never\n' },
      { stdout: 'deleted 3 keys\n' },
    ]);
    const { code, stdout } = await subscriber.ended;
    t.deepEqual([code, stdout.replace(/^(live|stale)\n/gm, '')], [0, 'message\tnews\tbefore\nmessage\tnews\tafter\n']);
  },
);
