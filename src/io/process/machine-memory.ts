/**
 * How much memory there is for this process: the machine's, or less where a container or a service around it has a limit (Linux:
 * control groups, version 1 and 2). The innermost one need not be the one that has it.
 */
import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { join } from 'node:path';

/** What a node takes besides what it counts: code, threads, the garbage collector's heap with little in it. */
const BESIDES_BYTES: number = 256 * 1024 * 1024;
const LIMIT_BYTES_MIN: number = 16 * 1024 * 1024;

/** Where the groups of one version are mounted, and what their limits are called. */
interface Hierarchy {
  readonly mounts: readonly string[];
  readonly limits: readonly string[];
}

const unified: Hierarchy = {
  mounts: ['sys/fs/cgroup', 'sys/fs/cgroup/unified'],
  limits: ['memory.max', 'memory.high'],
};
const legacy: Hierarchy = { mounts: ['sys/fs/cgroup/memory'], limits: ['memory.limit_in_bytes'] };

/**
 * What one of so many nodes that share the memory may count as its own (--max-memory), when nobody says it. The other half is for
 * what is not counted: up to a quarter is the garbage collector's heap, the rest buffers of connections, blocks with gaps, other
 * programs.
 */
export function usualMemoryLimit(machineBytes: number, nodes = 1): number {
  const share = machineBytes / nodes;
  return Math.floor(Math.max(LIMIT_BYTES_MIN, Math.min(share / 2, share - BESIDES_BYTES)));
}

/** `root`: the folder in which `proc` and `sys` lie. */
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
 * Of the group `path` and all around it. In a container the path may be that of the machine, where only the mount itself is
 * there.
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

/** `max`, and whatever is no number, is no limit. */
function limitIn(text: string): number {
  return /^\d+\s*$/.test(text) && Number(text) > 0 ? Number(text) : Number.POSITIVE_INFINITY;
}

/** Empty: it is not there, or not for this process to read. */
function textOf(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}
