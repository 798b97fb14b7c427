/** A real node in write-through mode that restarts from the files that a crash leaves behind (S34). */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { NodeOptions } from '../../src/index.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';

/** Writes keys, stops the node, and puts back the given files of its store as they were while it was running. */
async function crashed(t: ExecutionContext, suffixes: readonly string[]): Promise<NodeOptions> {
  t.timeout(120_000);
  const folder = folderFor(t);
  const file = join(folder, 'keys.db');
  const options: NodeOptions = {
    data: join(folder, 'state'),
    store: `sqlite:${file}`,
    storeMode: 'through',
    partitions: 2,
  };
  const node = await readyNode(t, options);
  const kv = await node.client({ timeoutMs: 60_000 });
  for (const key of ['deleted', 'overwritten']) await kv.put(key, 'old');
  await kv.delete('deleted');
  await kv.put('overwritten', 'new');
  // A merge may be running. The journal is read first, so that each record is in it or in the WAL.
  const contents = suffixes.map((suffix) => [file + suffix, readFileSync(file + suffix)] as const);
  await kv.close();
  await node.close();
  t.false(existsSync(`${file}.journal`));
  for (const [path, bytes] of contents) writeFileSync(path, bytes);
  return options;
}

test('a restarted node loads acknowledged writes from the journal file of its SQLite store', async (t) => {
  await using node = await readyNode(t, await crashed(t, ['.journal', '', '-wal']));
  await using kv = await node.client({ timeoutMs: 60_000 });
  t.deepEqual([await kv.get('overwritten'), await kv.get('deleted')], ['new', null]);
  await kv.put('later', 'value');
});

test('a SQLite store whose journal file is missing loads only after an operator accepts the data loss', async (t) => {
  await using node = await readyNode(t, await crashed(t, ['', '-wal']));
  await using kv = await node.client({ timeoutMs: 60_000 });
  t.regex(`${node.status().obstacle}`, /every copy is damaged.*\.journal file is missing.*--accept-loss/);
  await kv.admin().loadFromStore({ acceptsLoss: true });
  await kv.put('later', 'value');
  t.is(await kv.get('later'), 'value');
});
