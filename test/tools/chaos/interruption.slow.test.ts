/** Tests the exit code of an interrupted chaos run. Uses port 27395. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { needs } from '../../helpers/needs.ts';

needs('loopback-addresses')('a chaos run that is interrupted before its first fault exits with 1', async (t) => {
  t.timeout(240_000);
  const args = ['tools/chaos/chaos.ts', 'planned-stop', '--nodes', '3', '--rate', '100', '--port', '27395'];
  const run = promisify(execFile)(process.execPath, args);
  run.child.stdout?.once('data', () => run.child.kill('SIGTERM'));
  const { code, stdout } = await run.catch((error) => error);
  t.is(code, 1);
  t.regex(stdout, /^FAILED: the run was interrupted/m);
});
