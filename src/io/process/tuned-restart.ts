/** Applies the settings that `malloc` and V8 read only when a program starts, by replacing the process once. */
import { existsSync, fstatSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { inheritedDescriptors, rememberInheritedDescriptors } from './inherited-descriptors.ts';

/**
 * The environment variables that make glibc's `malloc` return large buffers to the operating system (H9). A launcher that
 * sets them and `threadPoolFlags` spares the node its second start.
 *
 * By default, `malloc` soon serves every size up to 32 MiB from one heap, which shrinks only at its end. Small objects
 * settle in the gaps that freed values leave, the next large value no longer fits, and the heap grows to a multiple of
 * its contents. With a fixed threshold, each arena chunk and large value has its own mapping instead.
 */
export const ALLOCATOR_VARIABLES: Readonly<Record<string, string>> = {
  MALLOC_MMAP_THRESHOLD_: `${128 * 1024}`,
  // A fixed threshold would otherwise make the heap shrink and grow again for every few socket reads.
  MALLOC_TRIM_THRESHOLD_: `${4 * 1024 * 1024}`,
  // Linux allows a process 65,530 mappings by default, and V8 needs some of them.
  MALLOC_MMAP_MAX_: '32768',
};

/** The number of background threads that Node.js gives V8 by default, on any machine. */
const V8_THREADS = 4;

/**
 * Returns the flags for `node` that leave one of `cores` to the main thread, unless `nodeOptions` already has a pool size.
 * A new kind of request makes V8 compile on all of its threads, which on a small machine delays requests by 100 ms.
 */
export function threadPoolFlags(nodeOptions = '', cores: number = availableParallelism()): string[] {
  if (cores > V8_THREADS || /--v8.pool.size/.test(nodeOptions)) return [];
  return [`--v8-pool-size=${Math.max(1, cores - 1)}`];
}

/** Matches a path of a file descriptor, as from `<(command)`, and the replacement for bytes that are not valid UTF-8. */
const NOT_REPEATABLE = /\/(?:dev|proc\/\w+)\/fd\/|\ufffd/;

/**
 * Replaces this process with the same program and the settings above, keeping its process ID and standard streams.
 * Returns instead if the allocator is already configured, or if the new program would lose something that it may need.
 */
export function restartWithTuning(): void {
  const { env, argv, argv0, execArgv, execPath, platform, versions } = process;
  if (platform !== 'linux' || 'bun' in versions || 'deno' in versions || process.permission !== undefined) return;
  if (env.MALLOC_MMAP_THRESHOLD_ !== undefined || env.GLIBC_TUNABLES?.includes('glibc.malloc.')) return;
  const nodeOptions = `${execArgv} ${env.NODE_OPTIONS}`;
  if (process.send !== undefined || nodeOptions.includes('--inspect')) return;
  const args = [argv0, ...threadPoolFlags(nodeOptions), ...execArgv, ...argv.slice(1)];
  if (!existsSync(argv[1] ?? '') || NOT_REPEATABLE.test(`${args} ${Object.entries(env)}`)) return;
  rememberInheritedDescriptors();
  if (!inheritedDescriptors().some(isFileOrSocket))
    process.execve?.(execPath, args, { ...ALLOCATOR_VARIABLES, ...env });
}

/**
 * Returns true if an inherited descriptor may hold a lock or a connection. The restart closes all descriptors above 2,
 * which does no harm to the pipes and devices that shells and CI runners leave open.
 */
function isFileOrSocket(fd: number): boolean {
  const stats = fstatSync(fd);
  return !stats.isFIFO() && !stats.isCharacterDevice();
}
