/** Checks that the paths and npm scripts that the docs and the source comments mention exist. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';

const root = join(import.meta.dirname, '..');
const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const find = (...patterns: string[]): string[] => globSync(patterns, { cwd: root, exclude: ['**/node_modules'] });

/** A placeholder, and the files that the reader of "Adding an operation" creates. */
const EXAMPLES = ['src/cli/NAME.ts', 'src/protocol/copy-value-codec.ts', 'src/state/operations/copy.ts'];
/** A key prefix and a test's imaginary file, which only look like paths in src/. */
const LOOKALIKES = ['vine/elections/', 'lock/table.ts'];
const COMMENTS = /^ *\/?\*.*|(?:^| )\/\/ .*/gm;

const texts = [
  ...find('README.md', 'CONTRIBUTING.md', '{src,docs}/**/*.md').map((file) => ({ file, text: read(file) })),
  ...find('{src,tools,test}/**/*.{ts,tsx,js,mjs}').map((file) => ({
    file,
    text: read(file).match(COMMENTS)?.join('\n') ?? '',
  })),
];

/** Returns the first group of every match of `pattern`, with the file that contains it. */
function mentionsOf(pattern: RegExp): { file: string; name: string }[] {
  return texts.flatMap(({ file, text }) => [...text.matchAll(pattern)].map(([, name = '']) => ({ file, name })));
}

test('every path below src/, tools/ or test/ that the docs or a comment mention exists', (t) => {
  const paths = mentionsOf(/(?<![\w/.-])(?:\.\.\/)*((?:src|tools|test)\/[\w./*-]*[\w/*])/g);
  t.true(paths.length > 100);
  t.deepEqual(
    paths.filter(({ name }) => !EXAMPLES.includes(name) && globSync(name, { cwd: root }).length === 0),
    [],
  );
});

test('every path relative to src/ that the docs or a comment mention exists', (t) => {
  const folders = new Set(find('src/*/*').map((path) => path.split('/')[1]));
  const paths = mentionsOf(/(?<![\w/.-])((?:[\w-]+\/)+[\w.*-]+\.tsx?\b|(?:[\w-]+\/){2,}(?![\w.*-]))/g).filter(
    ({ name }) => folders.has(name.split('/')[0]) && !LOOKALIKES.includes(name),
  );
  t.true(paths.length > 100);
  t.deepEqual(
    paths.filter(({ name }) => find(`src/${name}`).length === 0),
    [],
  );
});

test('every npm script that the docs or a comment mention exists', (t) => {
  const { scripts } = JSON.parse(read('package.json')) as { scripts: object };
  const commands = mentionsOf(/npm run (?:-s |--silent )?([a-z](?:[\w:-]*\w)?)/g);
  t.true(commands.length > 100);
  t.deepEqual(
    commands.filter(({ name }) => !Object.hasOwn(scripts, name)),
    [],
  );
});
