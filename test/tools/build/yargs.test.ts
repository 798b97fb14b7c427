/** Compares the bundle of yargs with the installed package. */
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from 'ava';
import { yargs } from '../../../src/cli/shared/yargs.ts';
import { embedYargs } from '../../../tools/build/yargs.ts';

const root = join(import.meta.dirname, '../../..');
const folder = mkdtempSync(join(tmpdir(), 'keyval-yargs-'));
const file = join(folder, 'yargs.mjs');

test.before(async () => {
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'));
  writeFileSync(file, "export { default as yargs } from 'yargs';");
  await embedYargs(file);
});

test.after.always(() => rmSync(folder, { recursive: true }));

test('the bundle of yargs formats wide characters and translations as the installed package does', async (t) => {
  const { yargs: embedded } = await import(pathToFileURL(file).href);
  const options = { 名前: { describe: '鍵の名前 👩‍👩‍👧 é '.repeat(9) } };
  for (const locale of ['en', 'de', 'ja']) {
    const helpOf = (create: typeof yargs): Promise<string> =>
      create([]).locale(locale).wrap(40).options(options).getHelp();
    t.is(await helpOf(embedded), await helpOf(yargs));
  }
});

test('the bundle of yargs has the licences of direct and indirect dependencies', (t) => {
  const code = readFileSync(file, 'utf8');
  for (const name of ['yargs', 'yargs-parser', 'cliui', 'string-width', 'ansi-regex'])
    t.regex(code, new RegExp(`/\\*! ${name}\\n[^*]*Copyright`));
});
