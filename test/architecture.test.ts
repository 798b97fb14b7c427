/** Checks src/ and the top-level directory against the rules in tools/architecture. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { rules } from '../tools/architecture/check.ts';
import { topLevelRule } from '../tools/architecture/form-rules.ts';
import { covers, layers } from '../tools/architecture/layers.ts';
import { readTree } from '../tools/architecture/source-tree.ts';

const root = fileURLToPath(new URL('..', import.meta.url));
const { dependencies, peerDependenciesMeta } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const tree = readTree(root);

test('the list of source files whose imports are checked includes errors.ts', (t) => {
  t.true(tree.has('errors.ts'));
});

for (const [title, rule] of rules(Object.keys({ ...dependencies, ...peerDependenciesMeta }))) {
  test(title, (t) => {
    t.deepEqual(rule(tree), []);
  });
}

test('every layer in the table of import rules matches at least one source file', (t) => {
  const paths = [...tree.keys()];
  t.deepEqual(
    layers.filter(({ files }) => !paths.some((path) => covers(files, path))),
    [],
  );
});

test('the top-level directory contains only the allowed entries', (t) => {
  t.deepEqual(topLevelRule(readdirSync(root)), []);
});
