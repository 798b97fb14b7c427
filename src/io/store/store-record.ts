/**
 * Records in the file `store-path` of a state directory which SQLite file the node last opened, so that a forgotten
 * `--store` does not silently fill a second one (S39). A path inside the directory is relative, so the directory can move.
 */
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { DEFAULT_STORE_FILE } from '../../durable/store-url.ts';
import { syncFileNow } from '../fs/sync-file.ts';
import { attempt } from '../process/proc-files.ts';
import { PROGRESS_FILE } from './progress-file.ts';

const FILE = 'store-path';

/** Returns true if the node has last used the directory's default store, and that file still exists. */
export function hasDefaultStore(directory: string): boolean {
  const path = resolve(directory, DEFAULT_STORE_FILE);
  return recordedStorePath(directory) === path && existsSync(path);
}

/** Returns the absolute path of the recorded file, or null if there is no record. */
export function recordedStorePath(directory: string): string | null {
  const path = attempt(() => readFileSync(join(directory, FILE), 'utf8'));
  return path ? resolve(directory, path) : null;
}

/** Records `path`. A failure is ignored, because a store on a full disk must still open. */
export function recordStorePath(directory: string, path: string): void {
  if (recordedStorePath(directory) === path) return;
  const inside = relative(directory, path);
  const part = join(directory, `${FILE}.part`);
  attempt(() => {
    syncFileNow(part, 'w', (descriptor) => writeFileSync(descriptor, inside.startsWith('..') ? path : inside));
    renameSync(part, join(directory, FILE));
  });
}

/** Names the store with which the directory was last used, or returns null if that was no other than the file `path`. */
export function otherStoreOf(directory: string, path: string): string | null {
  const recorded = recordedStorePath(directory);
  if (recorded !== null) return recorded === path ? null : `--store sqlite:${recorded}`;
  // The releases up to 0.5.0 recorded no path, and wrote a progress file only with a store.
  return existsSync(join(directory, PROGRESS_FILE)) && !existsSync(path) ? 'a named store' : null;
}
