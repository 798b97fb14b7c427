/**
 * `npm run upgrade`: upgrades a cluster of the newest release under load and rolls it back, and opens the state
 * directories, stores and backups of any release. It runs each part with every kind and mode of store.
 *
 * Exit codes: 0 if all checks passed; 1 if a check failed or could not run; 2 for invalid options.
 */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Check, checkTable, expectNone } from '../chaos/check.ts';
import { loopbackAddresses } from '../cluster/addresses.ts';
import { STORE_KINDS, STORE_MODES, type StoreSetup } from '../cluster/store.ts';
import { decimal, integer, runTool, seed, someOf, text } from '../options.ts';
import { upgradeAndRollBack } from './rolling.ts';
import { openStores } from './stores.ts';
import { FIRST_BUILD, NEWEST_RELEASE, present, RELEASES, released } from './versions.ts';

await runTool(
  {
    name: 'upgrade',
    about: 'Checks that the nodes and clients of the newest release, and the data of any release, work with this code.',
    options: {
      only: someOf('parts to run', ['rolling', 'stores']),
      from: text(`stores: the release that writes the data: ${RELEASES.join(', ')}`, NEWEST_RELEASE),
      seconds: decimal('rolling: time between two node restarts', 5),
      rate: integer('rolling: operations per second for the clients of each version', 1000),
      port: integer('the first of the ports to use', 28_960, 1, 65_500),
      seed: seed('random seed that selects the operations'),
    },
  },
  async ({ only, from, seconds, ...options }) => {
    await using newest = await released();
    await using writer = await released(from);
    const parent = await mkdtemp(join(tmpdir(), 'keyval-upgrade-'));
    const checks: Check[] = [];
    const kinds = ['none', ...STORE_KINDS] as const;
    for (const store of kinds.flatMap((store) => STORE_MODES.map((mode): StoreSetup => ({ store, mode })))) {
      const name = `${store.store}, ${store.mode}`;
      // Without a store, the mode only selects how `openStores` stops the nodes.
      if (only.includes('rolling') && name !== 'none, through') {
        const folder = await mkdtemp(join(parent, `${store.store}-${store.mode}-`));
        const rolling = { ...options, folder, store, dwellMs: seconds * 1000, say: console.log };
        for (const check of await upgradeAndRollBack(newest, rolling))
          checks.push({ ...check, what: `${name}: ${check.what}` });
      }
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
