/** Tests the command line of `npm run upgrade`. */
import { spawnSync } from 'node:child_process';
import test from 'ava';
import { RELEASED } from '../../tools/upgrade/versions.ts';

test('the upgrade check rejects a selection of parts that has no checks for the release', (t) => {
  const args = ['tools/upgrade/upgrade.ts', '--only', 'rollback,stores', '--from', RELEASED];
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  t.is(status, 2);
  t.regex(stderr, /--only rollback,stores has no checks/);
});
