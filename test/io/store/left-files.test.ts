import { realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { findLeftFiles } from '../../../src/io/store/left-files.ts';
import { recordStorePath } from '../../../src/io/store/store-record.ts';
import { folderOf } from './support/stores.ts';

test('S41: the left files include unused stores and an unfinished rescue file, but not the store in use', async (t) => {
  const [state, other] = [realpathSync(folderOf(t)), realpathSync(folderOf(t))];
  const [named, unused, spare] = [join(other, 'named.db'), join(state, 'keys.db'), join(state, 'lock-reserve-rescue')];
  for (const file of [named, `${named}-wal`, `${named}-shm`, `${named}.lock`, unused, spare]) writeFileSync(file, 'v');
  recordStorePath(state, named);
  t.deepEqual(await findLeftFiles(state, named, true), [unused]);
  t.deepEqual(await findLeftFiles(state, null, true), [unused]);
  writeFileSync(spare, 'KVRESCUE and rows');
  t.deepEqual(await findLeftFiles(state, null, false), [named, `${named}-wal`, unused, spare].sort());
  t.deepEqual(await findLeftFiles(null, null, false), []);
});
