/** Tests `keyval register`, and how the other commands treat its ephemeral keys. */
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { keyval, type Run, startKeyval } from '../../helpers/processes.ts';

function noted(run: Run, text: string): Promise<boolean> {
  return run.until(() => run.stderr.includes(text) || undefined);
}

test.serial(
  '`keyval register`, which keeps a key alive while holding a lock on it, recreates the key after an operator breaks that lock',
  async (t) => {
    const { address } = await readyNode(t);
    await using kv = await connect(address);
    const run = startKeyval(t, address, ['register', 'svc', 'one', '--lease', '60s']);
    await run.printed(/^registered\n/);
    t.is((await keyval(t, address, ['locks', 'break', 'svc', '--yes'])).code, 0);
    await noted(run, "restored 'svc'");
    t.regex(run.stderr, /^keyval: lost 'svc': KV_LOCK_LOST: /);
    t.is(await kv.get('svc'), 'one');

    t.is((await keyval(t, address, ['register', 'svc', 'two', '--wait', '0'])).code, 6);
    const waiter = startKeyval(t, address, ['register', 'svc', 'two']);
    await noted(waiter, 'waiting for another client');
    waiter.child.kill('SIGINT');
    t.like(await waiter.ended, { code: 130, stdout: '' });

    run.child.kill('SIGTERM');
    t.is((await run.ended).code, 0);
    t.is(await kv.get('svc'), null);
    await kv.put('svc', 'persistent');
    t.is((await keyval(t, address, ['register', 'svc', 'two'])).code, 4);
  },
);

test.serial('import and del fail for an ephemeral key but still process the other keys', async (t) => {
  const { address } = await readyNode(t);
  await using kv = await connect(address, { leaseMs: 60_000 });
  await Promise.all(['{p}0', '{p}37', 'large'].map((key) => kv.register(key, 'live')));
  const keys = Array.from({ length: 100 }, (_, at) => `{p}${at}`);
  for (const value of ['4', '1']) {
    const rows = [{ key: 'large', value: 'x'.repeat(2_000_000) }, ...keys.map((key) => ({ key, value }))];
    const input = rows.map((row) => `${JSON.stringify(row)}\n`).join('');
    const { code, stderr } = await keyval(t, address, ['import', '-', '--concurrency', value], { input });
    t.is(code, 1);
    t.deepEqual(stderr.match(/line \d+(?=: KV_FENCED: the key is ephemeral)/g), ['line 1', 'line 2', 'line 39']);
    t.deepEqual(
      await kv.getMany(keys),
      keys.map((_, at) => (at === 0 || at === 37 ? 'live' : value)),
    );
  }
  t.like(await keyval(t, address, ['del', '{p}0', '{p}1']), { code: 6, stdout: 'deleted 1 key\n' });
});

test.serial(
  "ephemeral keys (those tied to a client's lease) are omitted from backups and exports, and a restore does not overwrite them",
  async (t) => {
    const { address } = await readyNode(t);
    await using kv = await connect(address, { leaseMs: 60_000 });
    const keys = ['{p}a', '{p}b', 'alone'];
    await Promise.all(keys.map((key) => kv.put(key, 'old')));
    const omitted = await kv.register('omitted', 'live');
    const file = join(folderFor(t), 'keys.kvb');
    t.is((await keyval(t, address, ['backup', file])).code, 0);
    await Promise.all([omitted.close(), ...keys.map((key) => kv.delete(key))]);
    await Promise.all(['{p}a', 'alone'].map((key) => kv.register(key, 'live')));
    const { stderr } = await keyval(t, address, ['restore', file]);
    t.deepEqual(stderr.match(/\S+(?= already exists with a different value)/g)?.sort(), ["'alone'", "'{p}a'"]);
    t.deepEqual(await kv.getMany([...keys, 'omitted']), ['live', 'old', 'live', null]);
    t.like(await keyval(t, address, ['export']), { code: 0, stdout: '{"key":"{p}b","value":"old"}\n' });
    t.is((await keyval(t, address, ['check'])).code, 0);
  },
);
