/**
 * `npm run upgrade`: tests backward compatibility with a released version. It upgrades a cluster under load and
 * rolls it back, opens the
 * release's state directories, stores and backups, and runs programs written for the release with the current library.
 *
 * Exit codes: 0 if all checks passed; 1 if a check failed or could not run; 2 for invalid options.
 */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Check, checkTable } from '../chaos/check.ts';
import { STORE_KINDS, type StoreSetup } from '../cluster/store.ts';
import { decimal, integer, runTool, seed, someOf, text, usage } from '../options.ts';
import { openDirectories } from './directories.ts';
import { runPrograms } from './programs.ts';
import { rollBackStopped, rollBackUnderLoad } from './rollback.ts';
import { rollingUpgrade } from './rolling.ts';
import { openStores } from './stores.ts';
import { RECENT_RELEASES, RELEASED, RELEASED_VERSION_4, type ReleasedVersion, released } from './versions.ts';

/** The node indexes in the order of their restarts. Each restart switches between the old and the new version. */
const ORDER: readonly number[] = [0, 0, 0, 1, 1, 1, 0, 0, 2];
const MS_PER_SECOND = 1000;

const parts = ['rolling', 'rollback', 'directories', 'stores', 'programs'] as const;
type Part = (typeof parts)[number];

interface Options {
  readonly port: number;
  readonly rate: number;
  readonly seed: number;
  readonly seconds: number;
}

/** Returns the store configurations with which to run `part` of the upgrade test. Undefined means no store. */
function setupsOf(part: Part, from: string): (StoreSetup | undefined)[] {
  const modes = from === RELEASED ? [] : (['behind', 'through'] as const);
  const setups = STORE_KINDS.flatMap((store) => modes.map((mode) => ({ store, mode })));
  if (part === 'stores') return setups;
  // Earlier releases cannot adopt a store or raise their revisions.
  if (part === 'rollback' && !RECENT_RELEASES.includes(from)) return [];
  return part === 'rolling' || part === 'rollback' ? [undefined, ...setups] : [undefined];
}

async function run(
  part: Part,
  store: StoreSetup | undefined,
  version: ReleasedVersion,
  folder: string,
  options: Options,
): Promise<Check[]> {
  const { port, rate, seed, seconds } = options;
  const common = { folder: join(folder, store ? `${part}-${store.store}-${store.mode}` : part), say: console.log };
  if (part === 'stores' && store) return openStores(version, { ...common, store, port: port + 30 });
  if (part === 'directories') return openDirectories(version, { ...common, port: port + 10 });
  if (part === 'programs') return runPrograms(version, { ...common, port: port + 20, all: true });
  const underLoad = { ...common, port, rate, seed, store, dwellMs: seconds * MS_PER_SECOND };
  if (part !== 'rollback') return rollingUpgrade(version, { ...underLoad, order: ORDER, triesTooLate: true });
  const checks = await rollBackUnderLoad(version, underLoad);
  for (const nodes of store ? [1, 3] : []) {
    const place = { ...common, folder: `${common.folder}-${nodes}`, port: port + 30 };
    checks.push(...(await rollBackStopped(version, { ...place, store: store as StoreSetup, nodes })));
  }
  return checks;
}

await runTool(
  {
    name: 'upgrade',
    about: 'Checks that nodes, data and programs of a released version keep working with the current version.',
    options: {
      only: someOf('parts to run', parts),
      from: text(
        `the released commit: ${RECENT_RELEASES.join(', ')}, ${RELEASED_VERSION_4} or ${RELEASED}`,
        RECENT_RELEASES[0],
      ),
      seconds: decimal('rolling upgrade: time between two node restarts', 5),
      rate: integer('rolling upgrade: operations per second for the clients of each version', 1000),
      port: integer('the first of the ports to use', 28_960, 1, 65_500),
      seed: seed('random seed that selects the operations'),
    },
  },
  async ({ only, from, ...options }) => {
    if (only.every((part) => setupsOf(part, from).length === 0))
      throw usage(`--only ${only} has no checks for ${from}; select another part or a later release`);
    await using version = await released(from);
    const folder = await mkdtemp(join(tmpdir(), 'keyval-upgrade-'));
    const checks: Check[] = [];
    for (const part of only)
      for (const store of setupsOf(part, from)) checks.push(...(await run(part, store, version, folder, options)));
    console.log(`\n${checkTable('from the released version to the present one', checks)}`);
    const passed = checks.every(({ held }) => held);
    if (passed) await rm(folder, { recursive: true, force: true });
    else console.log(`\nlogs and histories: ${folder}`);
    return passed ? 0 : 1;
  },
);
