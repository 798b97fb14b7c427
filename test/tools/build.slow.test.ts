/**
 * Tests that the build runs only when the sources have changed, and replaces its output atomically.
 */
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { buildIfChanged } from '../../tools/build/build.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));

/** Creates a checkout with the compiler settings and two source files. */
function makeCheckout(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  for (const path of ['tsconfig.json', 'tools/build/tsconfig.json']) cpSync(join(root, path), join(folder, path));
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'));
  writeFileSync(join(folder, 'package.json'), '{ "type": "module" }');
  mkdirSync(join(folder, 'src', 'base'), { recursive: true });
  write(folder, 'index.ts', `export { one } from './base/one.ts';\n`);
  write(folder, 'base/one.ts', 'export const one: number = 1;\n');
  return folder;
}

function write(folder: string, path: string, text: string): void {
  writeFileSync(join(folder, 'src', path), text);
}

function read(folder: string, path: string): string {
  return readFileSync(join(folder, '.dist', path), 'utf8');
}

test('the build output can be imported without the sources', async (t) => {
  const folder = makeCheckout(t);
  t.deepEqual(await buildIfChanged(folder), { built: true, exitCode: 0 });
  rmSync(join(folder, 'src'), { recursive: true });
  t.is((await import(join(folder, '.dist', 'index.js'))).one, 1);
  t.regex(read(folder, 'types/index.d.ts'), /declare const one: number;[\s\S]*export \{ one \};/);
});

test('concurrent builds in one process all succeed with the correct output', async (t) => {
  const folder = makeCheckout(t);
  for (let round = 0; round < 2; round += 1) {
    write(folder, 'index.ts', `export { one } from './base/one.ts';\nexport const round: number = ${round};\n`);
    const results = await Promise.all([buildIfChanged(folder), buildIfChanged(folder), buildIfChanged(folder)]);
    for (const { exitCode } of results) t.is(exitCode, 0);
    t.regex(read(folder, 'chunks/client.js'), /one = 1/);
    t.regex(read(folder, 'index.js'), new RegExp(`round = ${round}`));
  }
});

test('the build is skipped unless a source file has changed', async (t) => {
  const folder = makeCheckout(t);
  await buildIfChanged(folder);
  t.deepEqual(await buildIfChanged(folder), { built: false, exitCode: 0 });
  write(folder, 'base/one.ts', 'export const one: number = 2;\n');
  t.deepEqual(await buildIfChanged(folder), { built: true, exitCode: 0 });
  t.regex(read(folder, 'chunks/client.js'), /one = 2/);
});

test('a rebuild removes the output of a deleted source file', async (t) => {
  const folder = makeCheckout(t);
  write(folder, 'base/worker.ts', 'export const two: number = 2;\n');
  await buildIfChanged(folder);
  t.true(existsSync(join(folder, '.dist', 'base', 'worker.js')));
  rmSync(join(folder, 'src', 'base', 'worker.ts'));
  t.true((await buildIfChanged(folder)).built);
  t.false(existsSync(join(folder, '.dist', 'base', 'worker.js')));
});

test('a build that fails on a syntax error leaves the previous output in place', async (t) => {
  const folder = makeCheckout(t);
  await buildIfChanged(folder);
  write(folder, 'base/one.ts', `export const one: number = ;\n`);
  const { built, exitCode } = await buildIfChanged(folder, 'hidden');
  t.false(built);
  t.not(exitCode, 0);
  t.regex(read(folder, 'chunks/client.js'), /one = 1/);
});

test('the built entry points share one copy of each module, and import.meta.url stays correct', async (t) => {
  const folder = makeCheckout(t);
  write(folder, 'base/one.ts', 'export class Shared {}\n');
  write(folder, 'base/where.ts', 'export const url: string = import.meta.url;\n');
  write(folder, 'client.ts', `export { Shared } from './base/one.ts';\n`);
  write(folder, 'index.ts', `export { Shared } from './base/one.ts';\nexport { url } from './base/where.ts';\n`);
  t.is((await buildIfChanged(folder)).exitCode, 0);
  const index = await import(join(folder, '.dist', 'index.js'));
  const client = await import(join(folder, '.dist', 'client.js'));
  t.is(index.Shared.name, 'Shared');
  t.is(index.Shared, client.Shared);
  t.true(index.url.endsWith('/.dist/base/where.js'));
});
