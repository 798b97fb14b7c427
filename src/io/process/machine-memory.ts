/**
 * Determines how much memory is available to this process: the machine's total, or a lower cgroup limit (Linux, cgroup
 * v1 and v2). The limit may be set on any ancestor of the process's cgroup.
 */
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { textOf } from './proc-files.ts';

/** The mount points and memory limit file names of one cgroup version. */
interface Hierarchy {
  readonly mounts: readonly string[];
  readonly limits: readonly string[];
}

const unified: Hierarchy = {
  mounts: ['sys/fs/cgroup', 'sys/fs/cgroup/unified'],
  limits: ['memory.max', 'memory.high'],
};
const legacy: Hierarchy = { mounts: ['sys/fs/cgroup/memory'], limits: ['memory.limit_in_bytes'] };

/** Returns the memory available to this process in bytes. `root` is the directory that contains `proc` and `sys`. */
export function machineMemoryBytes(root = '/', totalBytes: number = totalmem()): number {
  let bytes = totalBytes;
  for (const line of textOf(join(root, 'proc/self/cgroup')).split('\n')) {
    const [, number, controllers, path] = /^(\d+):([^:]*):(.*)$/.exec(line) ?? [];
    if (path === undefined) continue;
    if (number === '0' && controllers === '') bytes = Math.min(bytes, leastLimit(root, unified, path));
    else if (controllers?.split(',').includes('memory')) bytes = Math.min(bytes, leastLimit(root, legacy, path));
  }
  return bytes;
}

/**
 * Returns the lowest memory limit of the cgroup `path` and its ancestors. Inside a container, `path` may be the host's
 * path, in which case only the root of the mount exists.
 */
function leastLimit(root: string, { mounts, limits }: Hierarchy, path: string): number {
  let least = Number.POSITIVE_INFINITY;
  const names = path.split('/').filter((name) => name !== '' && name !== '..');
  for (const mount of mounts) {
    for (let depth = names.length; depth >= 0; depth -= 1) {
      const group = join(root, mount, ...names.slice(0, depth));
      for (const limit of limits) least = Math.min(least, limitIn(textOf(join(group, limit))));
    }
  }
  return least;
}

/** Parses a cgroup limit. Returns Infinity for `max` or any other text that is not a positive number. */
function limitIn(text: string): number {
  return /^\d+\s*$/.test(text) && Number(text) > 0 ? Number(text) : Number.POSITIVE_INFINITY;
}
