/** Runs the coordination benchmark with small sizes. The test checks that it measures and reports, not any speed. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import { runCallers } from '../../../tools/bench/coordination/semaphore.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { needs } from '../../helpers/needs.ts';

const program = fileURLToPath(new URL('../../../tools/bench/run.ts', import.meta.url));
const SIZES =
  '--rounds 1 --seconds 0.05 --failovers 1 --watchers 20 --keys 10000 --warm-up-grants 64 --burst 20 --participants 16';

needs(
  'linux',
  'etcd',
  'redis',
)('the coordination benchmark reports a result for every measurement', async (t) => {
  t.timeout(600_000, 'the benchmark starts eleven clusters');
  const folder = mkdtempSync(join(tmpdir(), 'keyval-coordination-bench-test-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const args = [...SIZES.split(' '), '--folder', folder, '--etcd-folder', folder, '--port', `${await reservePort()}`];
  const { stdout } = await promisify(execFile)(process.execPath, [program, 'coordination', ...args]);
  const rows = stdout.split('\n').filter((line) => /^\| (?! *measure|---)/.test(line));
  t.is(rows.length, 15 + 15 + 10);
  for (const row of rows) t.regex(row, /\| +-?[\d.,]+ \(-?[\d.,]+–-?[\d.,]+\) +\|$/);
  t.deepEqual(readdirSync(folder), [], 'the benchmark deletes its files');
});

test('the semaphore benchmark fails if the semaphore admits more callers than its limit', async (t) => {
  const admitAll = () => Promise.resolve({ release: () => Promise.resolve() });
  await t.throwsAsync(
    runCallers(admitAll, 1, (grants) => grants >= 100),
    { message: '64 callers worked at a time, expected at most 8' },
  );
});
