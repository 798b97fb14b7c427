/** The upgrade from the newest release and the way back to it. Port 29820. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { loopbackAddresses } from '../../tools/cluster/addresses.ts';
import { compareCommands } from '../../tools/upgrade/commands.ts';
import { openStores } from '../../tools/upgrade/stores.ts';
import { HOLD, present, released } from '../../tools/upgrade/versions.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';

const test = needs('git-history').serial;
const PORT = 29_820;
const store = { store: 'sqlite', mode: 'through' } as const;

const ROLLS_BACK = 'upgrades with the hold, rolls back, upgrades without it, and survives a kill of all nodes';

for (const [plan, title, ...requirements] of [
  ['no-store', `a cluster without a store ${ROLLS_BACK}`],
  ['sqlite', `a cluster with SQLite ${ROLLS_BACK}`],
  ['postgres', `a cluster with PostgreSQL ${ROLLS_BACK}`, 'postgres'],
  [
    'unsuitable-disks',
    'an upgraded cluster switches only once no disk is too small or tmpfs',
    'loop-devices',
    'mkfs.ext4',
  ],
  ['default-to-none', 'one rolling restart leads from the default store to none'],
  ['default-to-postgres', 'one rolling restart leads from the default store to PostgreSQL', 'postgres'],
] as const)
  needs('git-history', ...requirements).serial(`under load and without a failed call, ${title}`, async (t) => {
    t.timeout(600_000);
    const args = `--only rolling --plans ${plan} --port ${PORT} --seconds 0.2 --rate 200 --seed 1`.split(' ');
    const tool = spawn(process.execPath, [join(present.root, 'tools', 'upgrade', 'upgrade.ts'), ...args]);
    t.teardown(() => void tool.kill());
    const [[code], stdout, stderr] = await Promise.all([once(tool, 'close'), text(tool.stdout), text(tool.stderr)]);
    t.log(stdout);
    t.is(code, 0, stderr);
    t.regex(stdout, new RegExp(`^${plan}: .* clients: none failed +yes`, 'm'));
  });

test('the released command works with a current node, and the current command prints all that it prints', async (t) => {
  t.timeout(180_000);
  await using release = await released();
  const { address } = await readyNode(t);
  t.deepEqual(await compareCommands(release, { KEYVAL_ENDPOINTS: address }), []);
});

test('the release opens the directory, the store and the backups of a held node that was killed', async (t) => {
  t.timeout(180_000);
  await using release = await released();
  t.deepEqual(await openStores(present, release, { store, addresses: loopbackAddresses(1, PORT), env: HOLD }), []);
});

test('checking out a release fails with advice to fetch if its commit is not in the repository', async (t) => {
  await t.throwsAsync(released('0123456789abcdef'), {
    message: /commit 0123456789abcdef, is not in this repository: fetch/,
  });
});
