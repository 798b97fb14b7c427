/** Checks that gets, puts and locks do no more work than tools/counts/recorded.json allows. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';

const PROGRAM = fileURLToPath(new URL('../../../tools/counts/run.ts', import.meta.url));

test('no count of a get, put or lock is above its recorded value', async (t) => {
  t.timeout(600_000);
  const { stdout } = await promisify(execFile)(process.execPath, [PROGRAM]);
  // Counters that have stopped working would never rise.
  for (const operation of ['get', 'put', 'lock'])
    for (const side of ['client', 'nodes'])
      t.regex(stdout, new RegExp(`^${operation}, 1 loop, ${side}( +[1-9][\\d.]+){4}$`, 'm'));
});
