/**
 * The programs and commands in the manual of the newest release run unchanged with the current package. Except for the
 * README, a page whose examples are all still in the current manual is left to test/docs.slow.test.ts. Port 26415.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { NEWEST_RELEASE } from '../../tools/upgrade/versions.ts';
import {
  addAdapterLibraries,
  commandEnvironment,
  install,
  publishedFiles,
  root,
} from '../helpers/installed-package.ts';
import { LocalCluster } from '../helpers/local-cluster.ts';
import { type CodeBlock, manualPages, readText } from '../helpers/manual.ts';
import { needs } from '../helpers/needs.ts';

const PORT = 26_415;
/** The programs of these pages need credentials or a signal, or are excerpts from the source. */
const SKIPPED_PROGRAMS = /^docs\/(operations\/production|guide\/service|internals\/.*)\.md$/;
/** These commands need a password, a cluster with TLS, or a lock held by the caller. */
const SKIPPED_COMMANDS = /^keyval user |keyvals:|^keyval (?!lock ).*KEYVAL_FENCE/;
const STOP_EXAMPLE = import.meta.resolve('../helpers/stop-example.ts');
const run = promisify(execFile);
const git = async (...args: string[]): Promise<string> => (await run('git', args, { cwd: root })).stdout;

/** Returns the programs of a page, and each of its `keyval` commands as a block of its own. */
function examplesIn(page: string, text: string): CodeBlock[] {
  return [...text.matchAll(/^ *```(js|ts|sh)\n(.*?)^ *```$/gms)].flatMap(([, language = '', code = '']) => {
    if (language !== 'sh') return SKIPPED_PROGRAMS.test(page) ? [] : [{ language, code }];
    const commands = code.match(/^(npx --offline )?keyval .*/gm) ?? [];
    return commands.filter((line) => !SKIPPED_COMMANDS.test(line)).map((line) => ({ language, code: line }));
  });
}

needs('git-history')('the examples from the manual of the newest release run with the current code', async (t) => {
  t.timeout(300_000);
  const installation = install(await publishedFiles());
  t.teardown(() => rmSync(installation, { recursive: true }));
  addAdapterLibraries(installation);
  const cluster = await LocalCluster.on(PORT);
  t.teardown(() => cluster.close());
  const env = { ...commandEnvironment(installation), KEYVAL_ENDPOINTS: cluster.addresses.join() };
  const current = new Set(manualPages().flatMap((page) => examplesIn(page, readText(page)).map(({ code }) => code)));
  const pages = (await git('ls-tree', '-r', '--name-only', NEWEST_RELEASE, 'README.md', 'docs')).match(/.*\.md$/gm);
  const count = { found: 0, run: 0 };
  for (const page of pages ?? []) {
    const examples = examplesIn(page, await git('show', `${NEWEST_RELEASE}:${page}`));
    count.found += examples.length;
    if (page !== 'README.md' && examples.every(({ code }) => current.has(code))) continue;
    for (const { language, code } of examples) {
      const options = { cwd: mkdtempSync(join(installation, 'app-')), timeout: 20_000, killSignal: 'SIGKILL' } as const;
      count.run += 1;
      if (language === 'sh') {
        t.not((await run('sh', ['-c', code], { ...options, env })).stdout, '', `${page}: ${code}`);
        continue;
      }
      writeFileSync(join(options.cwd, `program.${language}`), code.replaceAll(/127\.0\.0\.\d/g, `$&:${PORT}`));
      const args = [...(code.includes("'SIGTERM'") ? ['--import', STOP_EXAMPLE] : []), `program.${language}`];
      t.is((await run(process.execPath, args, options)).stderr, '', page);
    }
  }
  t.log(count);
  t.true(count.found >= 60);
  t.true(count.run > 0);
});
