/**
 * Runs the healing benchmark briefly on real processes, without asserting timings. Uses port 28830.
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';

const program = fileURLToPath(new URL('../../../tools/bench/healing.ts', import.meta.url));
const args = '--size 4M --rate 200 --seconds 0.2 --port 28830';

test('the node replacement benchmark completes under load without a failed request or lost data', async (t) => {
  t.timeout(180_000);
  const { stdout } = await promisify(execFile)(process.execPath, [program, ...args.split(' ')]);
  t.regex(stdout, /joined: 5 members.*removed: 3 members/s);
  t.regex(stdout, /operations: [1-9][\d,]*; failed: 0\nlost updates: 0;/);
  t.regex(stdout, /stored keys: 4,096; missing or wrong: 0/);
});
