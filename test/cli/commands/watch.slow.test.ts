/** Tests `keyval watch`. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { keyval, startKeyval } from '../../helpers/processes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';

test.serial('watch prints the current keys and then their changes, and resumes from a cursor', async (t) => {
  const { address } = await readyNode(t);
  await using kv = await connect(address);
  await kv.put('{p}a', 'x\ny');
  const args = ['watch', '--prefix', '{p}'];
  const listed = await keyval(t, address, [...args, '--once', '--output', 'ndjson']);
  const { cursor } = JSON.parse(listed.stdout.trimEnd().split('\n').at(-1) as string);

  const run = startKeyval(t, address, [...args, '--exit-after', '1']);
  await run.printed(/synced\n/);
  const { revision } = await kv.atomic([{ put: '{p}b', value: '' }, { delete: '{p}a' }]);
  const stdout = 'reset\tstart\nput\t{p}a\tx\\ny\nsynced\nput\t{p}b\t\ndelete\t{p}a\tdelete\n';
  t.like(await run.ended, { code: 0, stdout, stderr: '' });

  const resumed = startKeyval(t, address, [...args, '--after', cursor, '--once', '--keys-only', '--output', 'ndjson']);
  t.is((await resumed.ended).code, 0);
  t.like(resumed.log, [{ type: 'changes' }, { type: 'synced' }]);
  t.deepEqual(resumed.log[0]?.events, [
    { type: 'put', key: '{p}b', revision: `${revision}`, cause: 'write' },
    { type: 'delete', key: '{p}a', revision: `${revision}`, cause: 'delete' },
  ]);
  for (const invalid of [[], ['k', '--after', cursor]]) t.is((await keyval(t, address, ['watch', ...invalid])).code, 2);
});

test.serial(
  '`keyval watch` exits when its stdout is closed, and on a signal even if stdout is full or the node is down',
  async (t) => {
    const node = await readyNode(t);
    await using kv = await connect(node.address);
    const closed = startKeyval(t, node.address, ['watch', 'k']);
    const stalled = startKeyval(t, node.address, ['watch', '--prefix', '{p}']);
    const orphan = startKeyval(t, node.address, ['watch', 'other']);
    await Promise.all([closed, stalled, orphan].map((run) => run.printed(/synced\n/)));
    closed.child.stdout?.destroy();
    await kv.put('k', 'v');
    t.like(await closed.ended, { code: 0, stderr: '' });

    // One update of 3.6 MB, after escaping, fills the pipe.
    const { stdout } = stalled.child;
    const paused = new Promise((resolve) => stdout?.once('data', () => resolve(stdout.pause())));
    await kv.atomic(Array.from({ length: 15 }, (_, at) => ({ put: `{p}${at}`, value: '\x01'.repeat(60_000) })));
    await paused;
    stalled.child.kill('SIGTERM');
    t.like(await stalled.ended, { code: 143, stderr: '' });

    await node.close();
    await orphan.printed(/stale\n/);
    orphan.child.kill('SIGINT');
    t.like(await orphan.ended, { code: 130, stderr: '' });
  },
);

test.serial(
  '`keyval watch`, `keyval atomic` and `keyval register` fail with KV_FORBIDDEN for keys that the user may not read or write',
  async (t) => {
    const users = join(folderFor(t), 'users.json');
    writeFileSync(users, usersText([{ name: 'anna', read: ['a/'] }]));
    const { address } = await readyNode(t, { secret: 's', users });
    const env = { KEYVAL_USER: 'anna', KEYVAL_PASSWORD: PASSWORD };
    t.like(await keyval(t, address, ['watch', '--prefix', 'a/', '--once'], { env }), {
      stdout: 'reset\tstart\nsynced\n',
    });
    for (const args of [
      ['watch', '--prefix', ''],
      ['atomic', '--operations', '[{"delete":"a/1"}]'],
      ['register', 'a/1', 'v'],
    ]) {
      const { code, stdout, stderr } = await keyval(t, address, args, { env });
      t.deepEqual([code, stdout], [1, '']);
      t.regex(stderr, /^keyval: KV_FORBIDDEN: .*\n$/);
    }
  },
);
