/** One short zone outage of real nodes. `npm run chaos -- zone-outages` runs five, with 256 MiB. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import test from 'ava';
import { root } from '../../../tools/cluster/checkout.ts';

test('a cluster with two zones returns to normal with all its keys after a zone has paused', async (t) => {
  t.timeout(400_000);
  const args = ['tools/chaos/chaos.ts', 'zone-outages', '--outages', '3', '--max-memory', '32M', '--fill', '30'];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root });
  t.regex(stdout, /pause of zone b for 3 s: normal after \d+ s; 0 of \d+ keys lost/);
  t.regex(stdout, /zone-outages: passed/);
});
