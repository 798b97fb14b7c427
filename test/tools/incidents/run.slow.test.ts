/** Checks that routine incidents end normally, and do no more harm than in the newest release. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { needs } from '../../helpers/needs.ts';

const PROGRAM = fileURLToPath(new URL('../../../tools/incidents/run.ts', import.meta.url));

function run(options: string): Promise<{ hasPassed: boolean; stdout: string; stderr: string }> {
  return new Promise((resolve) => {
    execFile(process.execPath, [PROGRAM, '--jobs', '1', ...options.split(' ')], (error, stdout, stderr) =>
      resolve({ hasPassed: error === null, stdout, stderr }),
    );
  });
}

needs('git-history')('20 stories end normally and do no more harm than in the newest release', async (t) => {
  t.timeout(600_000);
  const { hasPassed, stdout, stderr } = await run('--count 20 --quick');
  t.true(hasPassed, `${stdout}${stderr}`);
  // A measurement that has stopped working would never rise, so the waits, copies and recoveries must add up to something.
  t.regex(stdout, /^all +20 +0( +[\d,]+){3}( +[1-9][\d,]*){3}$/m);
});

needs('git-history')(
  '10 stories of applications end normally and do no more harm than in the newest release',
  async (t) => {
    t.timeout(600_000);
    const { hasPassed, stdout, stderr } = await run('--stories applications --first 13 --count 10 --quick');
    t.true(hasPassed, `${stdout}${stderr}`);
    // The last story has a fatal job, and the canary of the first one stops runs and leaves items unserved.
    t.regex(stdout, /^all +10 +0( +[\d,]+){3}( +[1-9][\d,]*){3}/m);
  },
);

test('--kind selects the stories of one kind, and rejects a text that no kind contains', async (t) => {
  t.timeout(600_000);
  const options = '--stories applications --against none --count 2 --kind';
  t.regex((await run(`${options} nothing`)).stdout, /^nothing else, bad items +2 /m);
  t.regex((await run(`${options} earthquake`)).stderr, /--kind must be part of a kind such as '.+', got 'earthquake'/);
});
