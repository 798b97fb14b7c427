/** The CommonJS build in .dist/, which `npm test` builds first, and the loaders that must not use it. */
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { nodeFileTrace } from '@vercel/nft';
import test from 'ava';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const require = createRequire(import.meta.url);
const names = Object.keys(require(join(root, 'package.json')).exports)
  .filter((path) => !path.endsWith('.json'))
  .map((path) => `keyval${path.slice(1)}`);

test('Node.js resolves each entry point to the same file for require() and import', (t) => {
  for (const name of names) t.is(require.resolve(name), fileURLToPath(import.meta.resolve(name)));
});

test('a loader that cannot require ES modules gets the same exports, with one copy of each class', async (t) => {
  const program = `async function main() {
    const keysOf = (entry) => Object.keys(entry).filter((key) => key !== 'module.exports').sort();
    for (const name of ${JSON.stringify(names)}) assert.deepEqual(keysOf(require(name)), keysOf(await import(name)));
    for (const name of ['keyval/vine', 'keyval/unstorage']) assert.equal(require(name), require(name).default);
    const { Client, KeyvalError } = require('keyval');
    assert.equal(require('keyval/client').Client, Client);
    assert.equal(require('keyval/vine').KeyvalError, KeyvalError);
    const cluster = await require('keyval/testing').testCluster();
    console.log((await cluster.client()) instanceof Client);
  }
  main();`;
  const args = ['--no-experimental-require-module', '--input-type=commonjs', '-e', program];
  t.is((await promisify(execFile)(process.execPath, args, { cwd: root })).stdout, 'true\n');
});

test('the CommonJS build contains no import(), which Jest rejects', (t) => {
  const folder = join(root, '.dist', 'cjs');
  for (const file of readdirSync(folder))
    t.is(readFileSync(join(folder, file), 'utf8').match(/(?<![\w.])import\(["'`].*/), null, file);
});

test('a deployment tool that traces the target of require() finds both builds', async (t) => {
  const { fileList } = await nodeFileTrace([join(root, '.dist', 'cjs', 'require-client.cjs')], { base: root });
  for (const file of ['.dist/cjs/client.cjs', '.dist/client.js']) t.true(fileList.has(file), file);
});
