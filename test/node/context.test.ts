import { KeyTable } from '../../src/keyspace/key-table.ts';
import type { Node } from '../../src/node/node.ts';
import { scenario } from './support/stored-cluster.ts';

scenario('an idle node frees all blocks of each large table that is cleared', { nodes: 1 }, async (t, c) => {
  const { arena } = (c.primary.node as Node).context;
  const table = new KeyTable(arena);
  const key = Buffer.alloc(4);
  for (let round = 0; round < 2; round += 1) {
    for (let id = 0; id < 60_000; id += 1) table.put(key, 0, key.writeInt32BE(id), key, 0, 4, 1, 1, 0);
    table.clear();
    t.true(arena.sweep(0), 'blocks remain for later turns');
    await c.sleep(200);
    t.false(arena.sweep(0));
  }
});
