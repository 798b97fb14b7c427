/**
 * Finds the descriptors above 2 that this process inherited. Node.js marks them close-on-exec when it starts, so a
 * child process only gets them if they are passed explicitly.
 */

import { constants, fstatSync, lstatSync, readdirSync, realpathSync } from 'node:fs';
import { attempt } from './proc-files.ts';
import { descriptorsOf } from './process-table.ts';

const STANDARD_ERROR = 2;

let inherited: readonly number[] = [];

/** Records the inherited descriptors. Call it before the process opens a file or uses its standard streams. */
export function rememberInheritedDescriptors(): void {
  inherited = (process.platform === 'linux' ? fromProc() : fromDevFd()).filter((fd) => fd > STANDARD_ERROR);
}

export function inheritedDescriptors(): readonly number[] {
  return inherited;
}

/**
 * Lists the open descriptors from /proc, except those that the event loop created: anonymous inodes, and pipes of which
 * this process holds both ends. A pipe inherited with both ends, for example from `make`, is recognized because the
 * parent holds it too.
 */
function fromProc(): number[] {
  const open = descriptorsOf(process.pid);
  const shared = new Set([...descriptorsOf(process.ppid).values(), open.get(0), open.get(1), open.get(2)]);
  const pipes = [...open].filter(([, target]) => target.startsWith('pipe:') && !shared.has(target));
  const written = new Set(pipes.flatMap(([fd, target]) => (isWritable(fd) ? target : [])));
  const read = new Set(pipes.flatMap(([fd, target]) => (isWritable(fd) ? [] : target)));
  // Node.js reads this file on another thread while the program starts.
  const certificates = attempt(() => realpathSync(process.env.NODE_EXTRA_CA_CERTS as string));
  const isInternal = (target: string): boolean =>
    target === certificates || target.startsWith('anon_inode:') || (written.has(target) && read.has(target));
  return [...open].flatMap(([fd, target]) => (isInternal(target) ? [] : fd));
}

/** Returns true if the descriptor is open for writing, as shown by the permissions of its link in /proc/self/fd. */
function isWritable(fd: number): boolean {
  return (lstatSync(`/proc/self/fd/${fd}`).mode & constants.S_IWUSR) !== 0;
}

/**
 * Lists the open descriptors on systems without /proc. The event loop's own pipes cannot be recognized there, so they
 * are included.
 */
function fromDevFd(): number[] {
  return attempt(() => readdirSync('/dev/fd').map(Number).filter(isFileOrStream)) ?? [];
}

function isFileOrStream(fd: number): boolean {
  const stats = attempt(() => fstatSync(fd));
  return stats !== null && (stats.isFile() || stats.isFIFO() || stats.isSocket() || stats.isCharacterDevice());
}
