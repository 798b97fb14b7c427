/**
 * Tests compatibility with the released version, as a short form of `npm run upgrade`. Uses ports
 * 28900 to 28921.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { Check } from '../../tools/chaos/check.ts';
import { openDirectories } from '../../tools/upgrade/directories.ts';
import { runPrograms } from '../../tools/upgrade/programs.ts';
import { rollingUpgrade } from '../../tools/upgrade/rolling.ts';
import { RELEASED_VERSION_2, type ReleasedVersion, released } from '../../tools/upgrade/versions.ts';
import { needs } from '../helpers/needs.ts';

const PORT = 28_900;
let version: ReleasedVersion;

test.before('check out the released version', async () => {
  version = await released();
});

test.after.always('remove the released version', () => version?.[Symbol.asyncDispose]());

interface Place {
  readonly folder: string;
  readonly say: (line: string) => void;
}

const holds = test.macro<[play: (place: Place) => Promise<Check[]>]>(async (t: ExecutionContext, play) => {
  t.timeout(240_000);
  const folder = mkdtempSync(join(tmpdir(), 'keyval-upgrade-test-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const checks = await play({ folder, say: (line) => t.log(line) });
  t.deepEqual(
    checks.filter(({ held }) => !held),
    [],
  );
});

needs('git-history').serial(
  'a rolling upgrade succeeds under load, including the rollback of one node',
  holds,
  (place) =>
    rollingUpgrade(version, {
      ...place,
      port: PORT,
      order: [0, 1, 1, 1, 2],
      dwellMs: 500,
      rate: 200,
      triesTooLate: false,
      seed: 1,
    }),
);
needs('git-history').serial('current nodes load the state directories that an earlier release wrote', holds, (place) =>
  openDirectories(version, {
    ...place,
    port: PORT + 10,
    only: ['kill -9 of all', 'a restart of one after the other, with a secret'],
  }),
);
needs('git-history').serial(
  'H20: current nodes load state directories of protocol version 2, even in a mixed cluster',
  holds,
  async (place) => {
    await using second = await released(RELEASED_VERSION_2);
    return await openDirectories(second, {
      ...place,
      port: PORT + 14,
      only: ['a restart of one after the other, with a secret'],
    });
  },
);
needs('git-history').serial(
  'programs written for an earlier release still run, with any mix of old and new clients and nodes',
  holds,
  (place) => runPrograms(version, { ...place, port: PORT + 20, all: false }),
);

needs('git-history')(
  'checking out an earlier release fails with advice to fetch if its commit is not in the repository',
  async (t) => {
    await t.throwsAsync(released('0123456789abcdef'), {
      message: /commit 0123456789abcdef, is not in this repository: fetch/,
    });
  },
);
