/** Runs the scale benchmark with small sizes. The tests check that it measures and reports, not any speed. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { faultsOf } from '../../../tools/bench/scale/measure.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { needs } from '../../helpers/needs.ts';

const program = fileURLToPath(new URL('../../../tools/bench/run.ts', import.meta.url));
const SIZES = '--groups keys,locks --keys 10000 --locks 100 --seconds 0.1';

needs(
  'linux',
  'etcd',
  'redis',
)('the scale benchmark reports the keys and locks of all three systems', async (t) => {
  t.timeout(600_000, 'the benchmark starts twelve clusters');
  const folder = mkdtempSync(join(tmpdir(), 'keyval-scale-bench-test-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const args = [...SIZES.split(' '), '--folder', folder, '--port', `${await reservePort()}`];
  const { stdout, stderr } = spawnSync(process.execPath, [program, 'scale', ...args], { encoding: 'utf8' });
  t.regex(stdout, /^\| restart of all servers: s +\|( +[\d.,]+ \|){6}$/m, stderr);
  t.regex(stdout, /^\| lost locks +\|( +0 \|){6}$/m, stderr);
  t.deepEqual(readdirSync(folder), [], 'the benchmark deletes its files');
});

test('the scale benchmark fails for a lost lock, and for a cost that grows more than twelvefold', (t) => {
  const small = { 'CPU time of acquiring: s': 1, 'memory growth of a server: MiB': 10, 'failover: s': 1 };
  const large = { 'CPU time of acquiring: s': 12, 'memory growth of a server: MiB': 120, 'failover: s': 20 };
  t.deepEqual(faultsOf([small, { ...large, 'lost locks': 0 }]), []);
  t.deepEqual(faultsOf([{ ...small, 'lost locks': 2 }, large]), ['2 locks were lost']);
  for (const cost of [12.1, Number.NaN])
    t.is(faultsOf([small, { ...large, 'CPU time of acquiring: s': cost }]).length, 1);
  t.is(faultsOf([small, { ...large, 'memory growth of a server: MiB': 121 }]).length, 1);
});
