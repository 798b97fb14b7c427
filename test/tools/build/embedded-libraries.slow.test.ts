import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { publishedFiles, root } from '../../helpers/installed-package.ts';

const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const { dependencies } = JSON.parse(read('package.json'));
let files: string[] = [];
let code = '';

test.before(async () => {
  files = await publishedFiles();
  code = globSync('.dist/**/*.js', { cwd: root }).map(read).join('\n');
});

test('the build loads every declared dependency, so that npm ls names only code that runs', (t) => {
  const isLoaded = (name: string): boolean => new RegExp(`(from |\\()"${name}(/[^"]*)?"`).test(code);
  t.true('yargs' in dependencies);
  t.deepEqual(
    Object.keys(dependencies).filter((name) => !isLoaded(name)),
    [],
  );
});

test('the package lists the installed version of every library that the build contains', (t) => {
  t.true(files.includes('.dist/EMBEDDED.txt'));
  const listed: string[] = read('.dist/EMBEDDED.txt').match(/^[@a-z][\w./-]* \d+\.\d+\.\d+$/gm) ?? [];
  const contained = new Set(code.match(/(?<=\/\*! )[@a-z][\w./-]* \d+\.\d+\.\d+/g));
  t.deepEqual(
    listed.filter((library) => !/^(diff|preact|uplot) /.test(library)),
    [...contained].sort(),
  );
  t.is(
    listed.length,
    contained.size + 3,
    'the libraries of the dashboard are listed, although its files are compressed',
  );
  t.true(listed.includes(`croner ${JSON.parse(read('node_modules/croner/package.json')).version}`));
});
