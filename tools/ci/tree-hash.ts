/** Identifies the contents of a checkout, to which saved results apply. */
import { execFileSync } from 'node:child_process';
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/**
 * Returns git's hash of the working tree, with uncommitted and new files but without ignored ones. It stages nothing.
 */
export function treeHash(cwd: string): string {
  // A repository of its own leaves the checkout's index and objects unchanged, and also works for an archive.
  using folder = mkdtempDisposableSync(join(tmpdir(), 'keyval-tree-'));
  const env = { ...process.env, GIT_DIR: folder.path, GIT_INDEX_FILE: join(folder.path, 'index'), GIT_WORK_TREE: cwd };
  const git = (...args: string[]): string => execFileSync('git', args, { cwd, env, encoding: 'utf8' });
  git('init', '--quiet');
  git('add', '--all');
  return git('write-tree').trim();
}
