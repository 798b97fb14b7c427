/** Tests the hash under which `.ci/run` saves its results. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { treeHash } from '../../../tools/ci/tree-hash.ts';
import { needs } from '../../helpers/needs.ts';
import { folderFor } from '../../helpers/notes.ts';

needs('git-history')('the tree hash changes with new and edited files, but not with ignored ones', (t) => {
  const folder = folderFor(t);
  const hashAfter = (file: string, text: string): string => {
    writeFileSync(join(folder, file), text);
    return treeHash(folder);
  };
  const first = hashAfter('.gitignore', 'cache');
  t.is(hashAfter('cache', '1'), first);
  const second = hashAfter('source', '1');
  t.not(second, first);
  t.not(hashAfter('source', '2'), second);
  t.is(hashAfter('source', '1'), second);
});
