/** Holds the architecture: the rules of tools/architecture over src/ and the top-level directory. */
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

test('the source was found', (t) => {
  t.true(tree.has('errors.ts'));
});

for (const [title, rule] of rules(Object.keys({ ...dependencies, ...peerDependenciesMeta }))) {
  test(title, (t) => {
    t.deepEqual(rule(tree), []);
  });
}

test('each row of the table of layers has files', (t) => {
  const paths = [...tree.keys()];
  t.deepEqual(
    layers.filter(({ files }) => !paths.some((path) => covers(files, path))),
    [],
  );
});

test('the top-level directory is tidy', (t) => {
  t.deepEqual(topLevelRule(readdirSync(root)), []);
});
