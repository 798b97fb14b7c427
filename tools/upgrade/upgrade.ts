/**
 * `npm run upgrade`: upgrades clusters of the newest release under load, rolls them back and changes their stores
 * (plans.ts). It also opens the state directories, stores and backups of any release, with every kind and mode of store.
 *
 * Exit codes: 0 if all checks passed; 1 if a check failed or could not run; 2 for invalid options.
 */

import { spawnSync } from 'node:child_process';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type Check, checkTable, expectNone } from '../chaos/check.ts';
import { loopbackAddresses } from '../cluster/addresses.ts';
import { STORE_KINDS, STORE_MODES, type StoreSetup } from '../cluster/store.ts';
import { decimal, integer, runTool, seed, someOf, text, usage } from '../options.ts';
import { REQUIREMENTS } from '../test/requirements.ts';
import { PLAN_NAMES, PLANS } from './plans.ts';
import { playPlan } from './rolling.ts';
import { openStores } from './stores.ts';
import { FIRST_BUILD, NEWEST_RELEASE, present, RELEASES, released } from './versions.ts';

/** Marks the process that runs in a private mount namespace. */
const NAMESPACE_VARIABLE = 'UPGRADE_HAS_MOUNT_NAMESPACE';

/** Runs this command again in a private mount namespace, and returns its exit code. */
function rerunInNamespace(): number {
  if (!REQUIREMENTS['loop-devices'].isMet() || !REQUIREMENTS['mkfs.ext4'].isMet())
    throw usage('the plans that mount disks need Linux, root, loop devices and mkfs.ext4');
  const env = { ...process.env, [NAMESPACE_VARIABLE]: '1' };
  return spawnSync('unshare', ['--mount', ...process.argv], { env, stdio: 'inherit' }).status ?? 1;
}

await runTool(
  {
    name: 'upgrade',
    about: 'Checks that the nodes and clients of the newest release, and the data of any release, work with this code.',
    options: {
      only: someOf('parts to run', ['rolling', 'stores']),
      from: text(`stores: the release that writes the data: ${RELEASES.join(', ')}`, NEWEST_RELEASE),
      plans: someOf(
        'rolling: the plans to play, of which those about disks need root',
        PLAN_NAMES,
        PLAN_NAMES.filter((name) => !PLANS[name].mounts),
      ),
      megabytes: integer('rolling: the size of additional keys in the cluster', 0, 0),
      seconds: decimal('rolling: time between two node restarts', 5),
      rate: integer('rolling: operations per second for the clients of each version', 1000),
      port: integer('the first of the ports to use', 28_960, 1, 65_500),
      seed: seed('random seed that selects the operations'),
    },
  },
  async ({ only, from, plans, megabytes, seconds, ...options }) => {
    const played = only.includes('rolling') ? plans : [];
    if (played.some((name) => PLANS[name].mounts) && !process.env[NAMESPACE_VARIABLE]) return rerunInNamespace();
    await using newest = await released();
    await using writer = await released(from);
    // The system's temporary folder may be on tmpfs, where a cluster does not switch to the default store.
    const cache = join(present.root, '.cache');
    await mkdir(cache, { recursive: true });
    const parent = await mkdtemp(join(cache, 'upgrade-'));
    const checks: Check[] = [];
    for (const name of played) {
      const folder = join(parent, name);
      await mkdir(folder);
      const say = (text: string): void => console.log(`${new Date().toISOString()} ${name}: ${text}`);
      const rolling = { ...options, folder, bulkBytes: megabytes * 1e6, dwellMs: seconds * 1000, say };
      const found = await playPlan(PLANS[name], newest, rolling).catch((error: Error) => {
        say(`${error.stack}`);
        return [expectNone('the plan runs to its end', [error.message])];
      });
      checks.push(...found.map((check) => ({ ...check, what: `${name}: ${check.what}` })));
    }
    const kinds = ['none', ...STORE_KINDS] as const;
    for (const store of kinds.flatMap((store) => STORE_MODES.map((mode): StoreSetup => ({ store, mode })))) {
      const name = `${store.store}, ${store.mode}`;
      // Without a store, the mode only selects how `openStores` stops the nodes.
      if (only.includes('stores') && (from !== FIRST_BUILD || store.store === 'none')) {
        console.log(`opening the data of ${from} (${name})`);
        const found = await openStores(writer, present, { store, addresses: loopbackAddresses(3, options.port + 30) });
        checks.push(expectNone(`${name}: the data of ${from} opens intact`, found));
      }
    }
    console.log(`\n${checkTable('from the released version to the present one', checks)}`);
    const passed = checks.every(({ held }) => held);
    if (passed) await rm(parent, { recursive: true, force: true });
    else console.log(`\nlogs and histories: ${parent}`);
    return passed ? 0 : 1;
  },
);
