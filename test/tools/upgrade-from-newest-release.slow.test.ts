/** The upgrade from the newest release and the way back to it. `npm run upgrade` covers more stores. Port 29820. */
import { loopbackAddresses } from '../../tools/cluster/addresses.ts';
import { compareCommands } from '../../tools/upgrade/commands.ts';
import { upgradeAndRollBack } from '../../tools/upgrade/rolling.ts';
import { openStores } from '../../tools/upgrade/stores.ts';
import { present, released } from '../../tools/upgrade/versions.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';

const test = needs('git-history').serial;
const PORT = 29_820;
const store = { store: 'sqlite', mode: 'through' } as const;

test('a rolling upgrade and its rollback fail no call of the clients and the command of the release', async (t) => {
  t.timeout(300_000);
  await using release = await released();
  const options = { folder: folderFor(t), port: PORT, store, dwellMs: 200, rate: 200, seed: 1, say: t.log };
  const checks = await upgradeAndRollBack(release, options);
  for (const { what } of checks) t.log(what);
  t.deepEqual(
    checks.filter(({ held }) => !held),
    [],
  );
});

test('the released command works with a current node, and the current command prints all that it prints', async (t) => {
  t.timeout(180_000);
  await using release = await released();
  const { address } = await readyNode(t);
  t.deepEqual(await compareCommands(release, { KEYVAL_ENDPOINTS: address }), []);
});

test('after a rollback, the release opens the directory, the store and the backups of a killed node', async (t) => {
  t.timeout(180_000);
  await using release = await released();
  t.deepEqual(await openStores(present, release, { store, addresses: loopbackAddresses(1, PORT) }), []);
});

test('checking out a release fails with advice to fetch if its commit is not in the repository', async (t) => {
  await t.throwsAsync(released('0123456789abcdef'), {
    message: /commit 0123456789abcdef, is not in this repository: fetch/,
  });
});
