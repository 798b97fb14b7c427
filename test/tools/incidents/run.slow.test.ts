/** Checks that routine incidents end normally, and do no more harm than in the newest release. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { needs } from '../../helpers/needs.ts';

const PROGRAM = fileURLToPath(new URL('../../../tools/incidents/run.ts', import.meta.url));

needs('git-history')('20 stories end normally and do no more harm than in the newest release', async (t) => {
  t.timeout(600_000);
  const { hasPassed, stdout, stderr } = await new Promise<{ hasPassed: boolean; stdout: string; stderr: string }>(
    (resolve) => {
      execFile(process.execPath, [PROGRAM, '--count', '20', '--quick', '--jobs', '1'], (error, stdout, stderr) =>
        resolve({ hasPassed: error === null, stdout, stderr }),
      );
    },
  );
  t.true(hasPassed, `${stdout}${stderr}`);
  // A measurement that has stopped working would never rise, so the waits, copies and recoveries must add up to something.
  t.regex(stdout, /^all +20 +0( +[\d,]+){3}( +[1-9][\d,]*){3}$/m);
});
