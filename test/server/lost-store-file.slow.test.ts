/** A real node whose SQLite file is deleted while no key changes (S8, S24). */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { setTimeout } from 'node:timers/promises';
import test from 'ava';
import type { StoreFacts } from '../../src/protocol/node-facts.ts';
import { startedNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';

for (const storeMode of ['behind', 'through'] as const) {
  test(`in write-${storeMode} mode, if the SQLite file of an idle node is deleted, the node rewrites the file with its keys at shutdown`, async (t) => {
    t.timeout(120_000);
    const folder = folderFor(t);
    const file = join(folder, 'keys.db');
    const options = { data: join(folder, 'state'), store: `sqlite:${file}`, storeMode, partitions: 2 };
    const first = await startedNode(t, options);
    await first.ready();
    {
      await using kv = await first.client({ timeoutMs: 60_000 });
      await kv.put('a', '1');
    }
    await first[Symbol.asyncDispose]();

    // No client connects to this incarnation, so it has no batch to write that would notice the loss.
    const idle = await startedNode(t, options);
    await idle.ready();
    while ((idle.status().store as StoreFacts).batches === 0) await setTimeout(50);
    await setTimeout(500);
    for (const suffix of ['', '-wal', '-shm']) rmSync(file + suffix, { force: true });
    await idle[Symbol.asyncDispose]();

    const database = new DatabaseSync(file, { readOnly: true });
    t.teardown(() => database.close());
    t.like(database.prepare('SELECT count(*) AS count FROM keyval_keys').get(), { count: 1 });
  });
}
