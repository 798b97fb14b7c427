/** The rosters in a real SQLite file. */
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import test from 'ava';
import { folderOf, proxyOf, USER } from './support/stores.ts';

test('S29: cluster member lists that were saved in the database can be read after it is reopened', async (t) => {
  const folder = folderOf(t);
  const path = join(folder, 'keys.db');
  const node = 2 ** 48 - 1;
  const roster = (cluster: string) => ({ cluster, mapVersion: 3, node, members: [{ id: node, address: 'a:1' }] });
  const first = proxyOf(`sqlite:${path}`, folder);
  t.teardown(() => first.close());
  await first.open(USER);
  t.deepEqual(await first.readRosters(), []);
  await first.writeRosters([roster('aa'), roster('bb')]);
  await first.writeRosters([roster('aa'), roster('cc')]);
  await first.close();
  {
    using database = new DatabaseSync(path);
    database.exec(`INSERT INTO keyval_rosters VALUES ('dd', '{'), ('ee', '{"node":1}')`);
  }
  const second = proxyOf(`sqlite:${path}`, folder);
  t.teardown(() => second.close());
  await second.open(USER);
  t.deepEqual(await second.readRosters(), [roster('aa'), roster('cc')]);
});
