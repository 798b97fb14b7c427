/** The upgrade tests that every release from protocol version 5 on must pass. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import type { Check } from '../../../tools/chaos/check.ts';
import { rollBackStopped, rollBackUnderLoad } from '../../../tools/upgrade/rollback.ts';
import { rollingUpgrade } from '../../../tools/upgrade/rolling.ts';
import { openStores } from '../../../tools/upgrade/stores.ts';
import { released, type Version } from '../../../tools/upgrade/versions.ts';
import { needs } from '../../helpers/needs.ts';

// `npm run upgrade` covers the other stores and modes.
const store = { store: 'sqlite', mode: 'through' } as const;

type Scenario = (version: Version, place: { folder: string; say: (line: string) => void }) => Promise<Check[]>;

const passes = test.macro<[string, Scenario]>(async (t, commit, scenario) => {
  t.timeout(240_000);
  await using version = await released(commit);
  const folder = mkdtempSync(join(tmpdir(), 'keyval-upgrade-test-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const checks = await scenario(version, { folder, say: (line) => t.log(line) });
  t.true(checks.length > 0);
  t.deepEqual(
    checks.filter(({ held }) => !held),
    [],
  );
});

/** Declares the tests of one release. They use the ports from `port` to `port + 10`. */
export function testUpgradeFrom(commit: string, port: number): void {
  needs('git-history').serial(
    `a rolling upgrade from release ${commit} succeeds under load despite the rollback of one node`,
    passes,
    commit,
    (version, place) =>
      rollingUpgrade(version, {
        ...place,
        store,
        port,
        order: [0, 1, 1, 1, 2],
        dwellMs: 500,
        rate: 200,
        triesTooLate: false,
        seed: 1,
      }),
  );

  needs('git-history').serial(
    `a cluster whose version is held returns to release ${commit} under load`,
    passes,
    commit,
    (version, place) => rollBackUnderLoad(version, { ...place, store, port, dwellMs: 200, rate: 200, seed: 1 }),
  );

  needs('git-history').serial(
    `a single node returns to release ${commit} with a hold, and later through its store or a backup`,
    passes,
    commit,
    (version, place) => rollBackStopped(version, { ...place, store, port: port + 10, nodes: 1 }),
  );

  needs('git-history').serial(
    `current nodes load the state directories, stores and backups written by release ${commit}`,
    passes,
    commit,
    (version, place) => openStores(version, { ...place, store, port: port + 10 }),
  );
}
