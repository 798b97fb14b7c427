/** `keyval backup` and `keyval restore` with real nodes that have ephemeral keys and watchers (C21). */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { keysIn } from '../helpers/backups.ts';
import { connect } from '../helpers/connect.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { keyval } from '../helpers/processes.ts';

const PATIENT = { timeoutMs: 30_000, leaseMs: 60_000 };

test('backup and restore copy persistent keys but not ephemeral keys', async (t) => {
  t.timeout(120_000);
  const file = join(folderFor(t), 'all.kvb');
  const [source, target] = [await readyNode(t, { partitions: 4 }), await readyNode(t, { partitions: 4 })];
  await using kv = await connect(source.address, PATIENT);
  await kv.atomic(['{app}/a', '{app}/b'].map((put) => ({ put, value: '1' })));
  await using _registration = await kv.register('{app}/service', 'up');
  t.like(await keyval(t, source.address, ['backup', file]), { code: 0 });
  t.deepEqual((await keysIn(readFileSync(file))).sort(), ['{app}/a', '{app}/b']);
  t.is(await kv.get('{app}/service'), 'up');

  await using restored = await connect(target.address, PATIENT);
  await using mirror = await restored.mirror('{app}/');
  t.like(await keyval(t, target.address, ['restore', file]), { code: 0 });
  await mirror.sync();
  t.deepEqual(Object.fromEntries(mirror), { '{app}/a': '1', '{app}/b': '1' });
});
