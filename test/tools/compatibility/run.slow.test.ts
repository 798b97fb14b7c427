import { execFile } from 'node:child_process';
import { root } from '../../../tools/cluster/checkout.ts';
import { needs } from '../../helpers/needs.ts';

const TIMEOUT_MS = 30 * 60_000;

function check(...filters: string[]): Promise<{ exitCode: number | null; output: string }> {
  return new Promise((resolve) => {
    const args = ['tools/compatibility/run.ts', ...filters];
    const child = execFile(process.execPath, args, { cwd: root, timeout: TIMEOUT_MS }, (_error, stdout, stderr) =>
      resolve({ exitCode: child.exitCode, output: stdout + stderr }),
    );
  });
}

needs('git-history').serial('the compatibility check fails if it selects no tests', async (t) => {
  const { exitCode, output } = await check('no-such-file');
  t.is(exitCode, 1);
  t.regex(output, /no test was selected/);
  t.regex(output, /FAULT: the filter 'no-such-file' selects no test/);
});

needs('git-history', 'linux', 'chromium', 'nginx', 'postgres').serial(
  'the tests of earlier releases pass against the current code, except for the accepted differences',
  async (t) => {
    t.timeout(TIMEOUT_MS + 10_000);
    const { exitCode, output } = await check();
    const findings = output.replaceAll(/^(ran|left out): .*\n/gm, '');
    t.is(exitCode, 0, findings);
    t.log(findings);
  },
);
