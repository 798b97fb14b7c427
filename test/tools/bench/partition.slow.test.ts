/** Runs the partition benchmark with few keys. The test checks that it measures and reports, not how fast anything is. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { needs } from '../../helpers/needs.ts';

const program = fileURLToPath(new URL('../../../tools/bench/run.ts', import.meta.url));

needs('linux')('the partition benchmark prints a figure of both layouts for every measurement', async (t) => {
  t.timeout(300_000, 'the benchmark starts nine clusters');
  const args = 'partition --keys 1000 --rounds 1 --seconds 0.02 --restarts 1 --cycle 0.2 --port 23270'.split(' ');
  const { stdout } = await promisify(execFile)(process.execPath, [program, ...args]);
  const rows = stdout.split('\n').filter((line) => /^\| (?! *measure|-)/.test(line));
  t.is(rows.length, 25);
  for (const row of rows) t.regex(row, /\| +[\d.,]+ \| spread keys +\| +[\d.,]+ \|/, stdout);
});
