/**
 * Provides the two versions that the upgrade tests compare: a release, which is extracted from git into a temporary
 * directory, and the current checkout.
 */

import { execFile } from 'node:child_process';
import { existsSync, globSync } from 'node:fs';
import { access, mkdtemp, rename, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { PROTOCOL_VERSION_OLDEST } from '../../src/protocol/limits.ts';
import { nodeEntry, root as presentRoot } from '../cluster/checkout.ts';
import { precompile } from '../test/precompile.ts';

/**
 * The commits of all releases, which `npm run release` extends. The nodes, clients and programs of the newest one must
 * work with the current code, and the stored data of every one must open.
 */
export const RELEASES: readonly [string, ...string[]] = [
  // The newest is first.
  '6f80eaa',
  '8cd1ff7',
  '7f7ba0b',
  'e92ebe0',
  '61967e3',
  '7b741ec',
  '204fead',
];
export const NEWEST_RELEASE: string = RELEASES[0];
/** The oldest release, which has neither stores nor backups. */
export const FIRST_BUILD = '204fead';
/** The variables that hold a cluster at the protocol version of the newest release, so that it can roll back. */
export const HOLD: Readonly<Record<string, string>> = { KEYVAL_HOLD_VERSION: `${PROTOCOL_VERSION_OLDEST}` };

const PARTS = ['package.json', 'src', 'tools'] as const;
const run = promisify(execFile);

/** A checkout whose sources run without a build. */
export interface Version {
  readonly name: 'released' | 'present';
  readonly root: string;
}

export const present: Version = { name: 'present', root: presentRoot };

export interface ReleasedVersion extends Version, AsyncDisposable {}

/**
 * Provides a release in a temporary folder. The files of a test run share one folder per release, and thus its compiled
 * code, until the run ends. Otherwise, disposal deletes the folder.
 * @throws Error if git does not have the commit
 */
export async function released(commit: string = NEWEST_RELEASE): Promise<ReleasedVersion> {
  const runFolder = process.env.TEST_RUN_FOLDER;
  if (runFolder === undefined) return await extract(commit, tmpdir());
  const root = join(runFolder, `release-${commit}`);
  if (!existsSync(root)) {
    await using extracted = await extract(commit, runFolder);
    await rename(extracted.root, root).catch((error) => {
      // Another file may have extracted the same release in the meantime.
      if (!existsSync(root)) throw error;
    });
    await precompile(root, globSync(['src/index.ts', 'src/cli/**/*.ts', 'src/**/worker.ts'], { cwd: root }));
  }
  return { name: 'released', root, [Symbol.asyncDispose]: async () => undefined };
}

/** Extracts `parts` of a release into a new folder in `parent`, which the caller may change. Disposal deletes it. */
export async function extract(
  commit: string,
  parent: string,
  parts: readonly string[] = PARTS,
): Promise<ReleasedVersion> {
  const git = (...args: string[]): Promise<unknown> => run('git', args, { cwd: present.root });
  await git('cat-file', '-e', `${commit}^{commit}`).catch((cause) => {
    const advice = 'fetch the whole history (git fetch --unshallow), or run this in a clone';
    throw new Error(`the released version, commit ${commit}, is not in this repository: ${advice}`, { cause });
  });
  const root = await mkdtemp(join(parent, 'keyval-released-'));
  const remove = (): Promise<void> => rm(root, { recursive: true, force: true });
  try {
    const archive = join(root, 'released.tar');
    await git('archive', '--format=tar', `--output=${archive}`, commit, ...parts);
    await run('tar', ['-xf', archive, '-C', root]);
    await rm(archive);
    await symlink(join(present.root, 'node_modules'), join(root, 'node_modules'));
    await access(nodeEntry(root));
  } catch (error) {
    await remove();
    throw error;
  }
  return { name: 'released', root, [Symbol.asyncDispose]: remove };
}

/**
 * Imports the client library of the given keyval version. The result is typed as the current library, so a released
 * version must be compatible with the current types.
 */
export function library({ root }: Version): Promise<typeof import('../../src/index.ts')> {
  return import(join(root, 'src', 'index.ts'));
}
