/** Runs the store benchmark with few keys. The tests check that it measures and reports, not how fast anything is. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import { needs } from '../../helpers/needs.ts';

const root = fileURLToPath(new URL('../../..', import.meta.url));

async function storeBench(t: ExecutionContext, args: string, env = process.env): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-store-bench-test-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const all = [join(root, 'tools/bench/run.ts'), 'store', '--folder', folder, ...args.split(' ')];
  const { stdout } = await promisify(execFile)(process.execPath, all, { env });
  t.deepEqual(readdirSync(folder), [], 'the benchmark deletes its files');
  return stdout;
}

needs(
  'linux',
  'redis',
  'etcd',
  'postgres',
)('the store benchmark prints a result with its range for every measurement', async (t) => {
  t.timeout(600_000, 'the benchmark starts several dozen servers');
  const durations = '--seconds 0.05 --warm-up 0.05 --window 0.1 --cycle-limit 0.1';
  const stdout = await storeBench(t, `--keys 2000 --rounds 1 --rates 300 ${durations} --port 23240`);
  const rowsOf = (heading: string): string[] =>
    stdout
      .split('\n\n')
      .flatMap((table) => (table.startsWith(`| ${heading}`) ? table.trim().split('\n').slice(2) : []));
  t.deepEqual(
    ['get', 'lock', 'put'].map((operation) => rowsOf(operation).length),
    [10, 12, 12],
  );
  t.notRegex(stdout, /NaN|∞/);
  const rows = rowsOf('measure');
  t.is(rows.length, 33);
  // These rounds can end before a store writes, and there is no ratio to zero bytes.
  for (const row of rows.filter((one) => !/ bytes .*\| +0\.000 \| +none +\|$/.test(one)))
    t.regex(row, /\| +-?[\d.,]+ \(-?[\d.,]+–-?[\d.,]+\) +\|$/, stdout);
});

needs('linux')('the store benchmark reports which required programs are missing', async (t) => {
  const stdout = await storeBench(t, '--groups overview', { ...process.env, PATH: '' });
  t.regex(
    stdout,
    /overview was not measured: redis is not installed \(apt-get install redis-server\), and etcd is not/,
  );
});
