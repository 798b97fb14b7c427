/** Checks that routine incidents make no quota evict or reject, although nodes hold more replicas than their share. */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import test from 'ava';

const PROGRAM = fileURLToPath(new URL('../../../tools/incidents/run.ts', import.meta.url));

test('Q3: quotas at 80 % neither evict nor reject in 12 stories', (t) => {
  t.timeout(300_000);
  const options = ['--stories', 'quotas', '--count', '12', '--jobs', '1', '--against', 'none'];
  const { status, stdout, stderr } = spawnSync(process.execPath, [PROGRAM, ...options], { encoding: 'utf8' });
  t.is(status, 0, `${stdout}${stderr}`);
  t.regex(stdout, /^all +12 +0( +[\d,]+){6} +0 +0$/m);
});
