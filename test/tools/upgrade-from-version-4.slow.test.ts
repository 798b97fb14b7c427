/** Nodes, clients and data of the release with protocol version 4 keep working. Ports 29930 to 29951. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import type { Check } from '../../tools/chaos/check.ts';
import type { StoreSetup } from '../../tools/cluster/store.ts';
import { runPrograms } from '../../tools/upgrade/programs.ts';
import { rollingUpgrade } from '../../tools/upgrade/rolling.ts';
import { openStores } from '../../tools/upgrade/stores.ts';
import { RELEASED_VERSION_4, type ReleasedVersion, released } from '../../tools/upgrade/versions.ts';
import { needs } from '../helpers/needs.ts';

const PORT = 29_930;
let version: ReleasedVersion;

test.before(async () => {
  version = await released(RELEASED_VERSION_4);
});

test.after.always(() => version?.[Symbol.asyncDispose]());

type Scenario = (place: { folder: string; say: (line: string) => void }) => Promise<Check[]>;

const passes = test.macro<[Scenario]>(async (t, scenario) => {
  t.timeout(240_000);
  const folder = mkdtempSync(join(tmpdir(), 'keyval-upgrade-test-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const checks = await scenario({ folder, say: (line) => t.log(line) });
  t.true(checks.length > 0);
  t.deepEqual(
    checks.filter(({ held }) => !held),
    [],
  );
});

const testWith = ({ store }: StoreSetup) =>
  (store === 'postgres' ? needs('git-history', 'postgres') : needs('git-history')).serial;

// `npm run upgrade` runs both scenarios with all four combinations.
for (const store of [
  { store: 'sqlite', mode: 'through' },
  { store: 'postgres', mode: 'behind' },
] as const) {
  testWith(store)(
    `a rolling upgrade from protocol version 4 succeeds under load despite the rollback of one node (${store.store}, ${store.mode})`,
    passes,
    (place) =>
      rollingUpgrade(version, {
        ...place,
        store,
        port: PORT,
        order: [0, 1, 1, 1, 2],
        dwellMs: 500,
        rate: 200,
        triesTooLate: false,
        seed: 1,
      }),
  );
}

for (const store of [
  { store: 'sqlite', mode: 'behind' },
  { store: 'postgres', mode: 'through' },
] as const) {
  testWith(store)(
    `current nodes load the state, store and backups written by protocol version 4 (${store.store}, ${store.mode})`,
    passes,
    (place) => openStores(version, { ...place, store, port: PORT + 10 }),
  );
}

needs('git-history').serial('clients and nodes of protocol version 4 interoperate with current ones', passes, (place) =>
  runPrograms(version, { ...place, port: PORT + 20, all: false }),
);
