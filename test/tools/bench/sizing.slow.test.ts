import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { reservePort } from '../../../tools/reserve-port.ts';
import { needs } from '../../helpers/needs.ts';

const program = fileURLToPath(new URL('../../../tools/bench/run.ts', import.meta.url));

needs('linux')("the manual's sizing formula predicts both example clusters at a twentieth of their size", async (t) => {
  t.timeout(600_000, 'the benchmark fills two clusters');
  const args = [program, 'sizing', '--share', '0.05', '--port', `${await reservePort()}`];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  t.is(stdout.match(/^\| (sessions|registry).*(\| +[\d.,]+ ){4}\|$/gm)?.length, 4, stdout);
});
