/** A test whose program is missing is skipped, listed with the install command, and counted as a failure by CI. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import { describeSkips, findSkips, skipFailures } from '../../../tools/test/skips.ts';

const root = fileURLToPath(new URL('../../..', import.meta.url));

test('when a shell such as zsh is not installed, the tests that need it are skipped and listed, and CI counts them as failures', async (t) => {
  const args = ['node_modules/ava/entrypoints/cli.js', 'test/cli/completion.test.ts'];
  const { stdout } = await promisify(execFile)(process.execPath, args, {
    cwd: root,
    env: { ...process.env, PATH: '' },
  });
  const text = describeSkips(findSkips(stdout));
  t.regex(text, /^6 tests were skipped/);
  t.true(text.includes('  Missing zsh:\n    the completion script passes the syntax check of zsh\n'));
  t.true(text.endsWith('sudo apt-get install --no-install-recommends bash fish zsh'));
  t.is(skipFailures(findSkips(stdout)).length, 6);
});

test('CI tolerates tests skipped for a missing kernel feature, but not for a missing git history', (t) => {
  const output = (names: string): string =>
    `  ✔ a\n  - [skip] b (needs ${names})\n\n  1 test passed\n  1 test skipped\n`;
  t.is(skipFailures(findSkips(output('user-namespaces'))).length, 0);
  t.is(skipFailures(findSkips(output('ip, user-namespaces'))).length, 1);
  t.is(skipFailures(findSkips(output('git-history'))).length, 1);
  t.regex(describeSkips(findSkips(output('git-history'))), /To run them:\n {2}use a git clone .*--unshallow\)$/);
});
