/** Tests `npm run docs`. */
import { execFile } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { folderFor } from '../helpers/notes.ts';

test('the generated API reference covers every entry point, and typedoc prints no warning', async (t) => {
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
