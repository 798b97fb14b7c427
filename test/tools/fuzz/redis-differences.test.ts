/** The record of the differences that `npm run fuzz -- redis` has found. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { saveDifferences } from '../../../tools/fuzz/redis/differential.ts';
import { folderFor } from '../../helpers/notes.ts';

test('a difference is saved with its seed, all commands of its round and both replies', (t) => {
  const commands = Array.from({ length: 30 }, (_, index) => ['get', `k${index}`]);
  const differences = [{ round: '<7>', commands, redis: ':1', keyval: ':2' }];
  const run = { seed: 42, database: 1, commands: 1000, nodes: 3 };
  const text = readFileSync(saveDifferences({ differences }, run, join(folderFor(t), 'new')), 'utf8');
  t.true(text.startsWith('npm run fuzz -- redis --seed 42 --database 1 --commands 1000 --nodes 3\n'));
  t.regex(text, /"k0".*"k29".*Redis: +":1"\n +keyval: ":2"/s);
});
