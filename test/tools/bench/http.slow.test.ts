/** Runs the HTTP benchmark with short rounds. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import { reservePort } from '../../../tools/reserve-port.ts';

const program = fileURLToPath(new URL('../../../tools/bench/run.ts', import.meta.url));

test("the HTTP benchmark produces a result even though the responses' Date header changes during the run", async (t) => {
  t.timeout(180_000);
  const args = ['http', '--seconds', '0.6', '--rounds', '1', '--connections', '2', '--port', `${await reservePort()}`];
  const { stdout } = await promisify(execFile)(process.execPath, [program, ...args]);
  t.regex(stdout, /^\| +2 \|(?: +[\d.,]+ \([\d.,–]+\) +\|){3}$/m);
});
