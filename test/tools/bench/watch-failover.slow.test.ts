/** Runs the watch failover benchmark with few watchers. The test checks that it measures and reports, not any speed. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { reservePort } from '../../../tools/reserve-port.ts';
import { needs } from '../../helpers/needs.ts';

const program = fileURLToPath(new URL('../../../tools/bench/run.ts', import.meta.url));

needs('linux')('the watch failover benchmark reports a result for every measurement', async (t) => {
  const args = `watch-failover --rounds 1 --seconds 0.05 --watchers 20 --port ${await reservePort()}`;
  const { stdout } = await promisify(execFile)(process.execPath, [program, ...args.split(' ')]);
  const rows = stdout.split('\n').filter((line) => /^\| (?! *measure|---)/.test(line));
  t.is(rows.length, 15);
  for (const row of rows) t.regex(row, /\| +-?[\d.,]+ \(-?[\d.,]+–-?[\d.,]+\) +\|$/);
});
