/** Tests `npm run docs`. */
import { execFile } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { folderFor } from '../helpers/notes.ts';

test('the API reference has every entry point, with examples and errors, and typedoc has no warning', async (t) => {
  t.timeout(180_000);
  const folder = folderFor(t);
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ['tools/docs.ts', folder]);
  t.notRegex(stdout + stderr, /warning/);
  const pageOf = (name: string): string =>
    readFileSync(globSync(join(folder, '*', `*.${name}.html`))[0] ?? `no page for ${name}`, 'utf8');
  for (const name of ['connect', 'Client', 'Lock', 'startNode', 'Vine', 'simulate'])
    t.regex(pageOf(name), /Example/, name);
  t.regex(pageOf('Client'), /Throws.*KV_LOCK_BUSY/s);
});
