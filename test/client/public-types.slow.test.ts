/** Checks that the report of the public types is current, and that programs written for earlier releases compile. */
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { formatReport, RECORD_COMMAND, RECORDED_FILE, reportPublicTypes } from '../../tools/public-types/report.ts';
import { installed, publishedFiles, root } from '../helpers/installed-package.ts';
import { RELEASED_PROGRAMS } from './support/released-types.ts';

test.serial('the recorded report matches the public types', async (t) => {
  t.true(
    (await reportPublicTypes()) === readFileSync(RECORDED_FILE, 'utf8'),
    `The public types have changed. Run \`${RECORD_COMMAND}\`, and check in the diff that no program breaks.`,
  );
});

test('the report ignores comments, chunks and the order of declarations', (t) => {
  t.is(
    formatReport({ 'index.d.ts': '/** B. */ type B = A$1; type A$1 = 1; export type { B };' }),
    formatReport({
      'shared2.d.ts': 'type A = 1; type B = A; export type { A, B };',
      'index.d.ts': "export { type B } from './shared2.js';",
    }),
  );
});

test('the report shows changes of exports, of unexported types and of the order of overloads', (t) => {
  const [first, second] = ['declare function f(): A;', 'declare function f(a?: A): void;'];
  const texts = [
    `type A = 1; ${first} ${second} export { f };`,
    `type A = 2; ${first} ${second} export { f };`,
    `type A = 1; ${second} ${first} export { f };`,
    `type A = 1; ${first} ${second} export { type f };`,
  ];
  t.is(new Set(texts.map((text) => formatReport({ 'index.d.ts': text }))).size, texts.length);
});

test('TypeScript programs of earlier releases compile with TypeScript 6 and 7', async (t) => {
  const app = installed(t, await publishedFiles());
  for (const [name, text] of Object.entries(RELEASED_PROGRAMS)) writeFileSync(join(app, `${name}.ts`), text);
  const compilerOptions = { strict: true, noEmit: true, skipLibCheck: true, module: 'nodenext', lib: ['es2022'] };
  writeFileSync(join(app, 'tsconfig.json'), JSON.stringify({ compilerOptions }));
  for (const compiler of ['@typescript/typescript6/bin/tsc6', 'typescript/bin/tsc']) {
    const errors = await promisify(execFile)(process.execPath, [join(root, 'node_modules', compiler), '-p', app]).then(
      () => '',
      (error) => `${error}${error.stdout}`,
    );
    t.is(errors, '');
  }
});
