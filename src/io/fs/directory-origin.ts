/**
 * Detects that a state directory is a copy, for example one that was restored with cp, tar or rsync. At every start the
 * node creates the file `lock-origin` and writes that file's own inode number and creation time into it. In a copy they
 * do not match. A snapshot of a block device or of a file system preserves both, and is not detected.
 */

import { existsSync, fstatSync, readFileSync, renameSync, rmSync, statSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { syncFileNow } from './sync-file.ts';

const FILE = 'lock-origin';
/**
 * The allowed difference in creation time. If a file system does not record it, Node.js reports the last change time
 * instead, which shifts slightly when the file is written and renamed.
 */
const BIRTH_TOLERANCE_MS = 100;

/** Returns true if a node has opened the directory before. */
export function hasOrigin(directory: string): boolean {
  return existsSync(join(directory, FILE));
}

/** Returns true if the directory was marked by `markOrigin` and has been copied since. */
export function isCopy(directory: string): boolean {
  const path = join(directory, FILE);
  const stats = statSync(path, { bigint: true, throwIfNoEntry: false });
  if (stats === undefined) return false;
  const [inode, birthMs] = readFileSync(path, 'utf8').trim().split(' ');
  return inode !== `${stats.ino}` || !(Math.abs(Number(birthMs) - Number(stats.birthtimeMs)) <= BIRTH_TOLERANCE_MS);
}

/**
 * Marks the directory as the original. The marker file is recreated each time, so that a restore that overwrites it in
 * place is detected too.
 */
export function markOrigin(directory: string): void {
  const part = join(directory, `${FILE}.part`);
  rmSync(part, { force: true });
  syncFileNow(part, 'wx', (descriptor) => {
    const { ino, birthtimeMs } = fstatSync(descriptor, { bigint: true });
    writeSync(descriptor, `${ino} ${birthtimeMs}\n`);
  });
  renameSync(part, join(directory, FILE));
}
