/** Applies the settings that `malloc` and V8 read only when a program starts, by replacing the process once. */
import { existsSync, fstatSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { inheritedDescriptors, rememberInheritedDescriptors } from './inherited-descriptors.ts';
import { attempt, textOf } from './proc-files.ts';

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

/** Why `restartWithTuning` returned. */
let skipReason = '';

/**
 * Replaces this process, at most once, with the same program and the settings above, keeping its process ID and
 * standard streams. Returns instead if the allocator is already configured, or if the new program would lose something.
 */
export function restartWithTuning(): void {
  const { env, argv, argv0, execArgv, execPath } = process;
  const args = [argv0, ...threadPoolFlags(nodeOptions()), ...execArgv, ...argv.slice(1)];
  skipReason = blockingReason(args);
  // The allocator's variables cannot mark the restart, because glibc removes them if `node` has a file capability.
  if (skipReason === '') process.execve?.(execPath, args, { ...ALLOCATOR_VARIABLES, ...env, KEYVAL_RESTARTED: '1' });
  delete env.KEYVAL_RESTARTED;
}

/** Returns why the process must not be replaced with `args`, or an empty string if it may be. */
function blockingReason(args: readonly string[]): string {
  const { env, argv, platform, versions } = process;
  if (platform !== 'linux' || 'bun' in versions || 'deno' in versions) return 'this is not Node.js on Linux';
  if (hasAllocatorVariables()) return 'the C library ignores its variables';
  if (env.KEYVAL_RESTARTED !== undefined) return 'the C library removed its variables';
  if (process.permission !== undefined || nodeOptions().includes('--inspect'))
    return '--permission or --inspect is set';
  if (process.send !== undefined) return 'the process has an IPC channel';
  if (!existsSync(argv[1] ?? '') || NOT_REPEATABLE.test(`${args} ${Object.entries(env)}`))
    return 'the command cannot be repeated';
  rememberInheritedDescriptors();
  return inheritedDescriptors().some(isFileOrSocket) ? 'the process inherited an open file' : '';
}

/** Describes the active settings for the log. */
export function startTuning(): { allocator: string; v8Threads: number } {
  // Only glibc reads the variables, and not in a program that gained privileges, which cannot read its own auxv.
  const isRead = /\/libc[.-](?:so\.6|2)/.test(textOf('/proc/self/maps')) && textOf('/proc/self/auxv') !== '';
  return {
    allocator: isRead && hasAllocatorVariables() ? 'tuned' : `default, because ${skipReason}`,
    v8Threads: Number(/--v8.pool.size[=, ](\d+)/.exec(nodeOptions())?.[1] ?? V8_THREADS),
  };
}

function hasAllocatorVariables({ env }: NodeJS.Process = process): boolean {
  return env.MALLOC_MMAP_THRESHOLD_ !== undefined || env.GLIBC_TUNABLES?.includes('glibc.malloc.') === true;
}

function nodeOptions(): string {
  return `${process.execArgv} ${process.env.NODE_OPTIONS}`;
}

/**
 * Returns true if an inherited descriptor may hold a lock or a connection. The restart closes all descriptors above 2,
 * which does no harm to the pipes and devices that shells and CI runners leave open.
 */
function isFileOrSocket(fd: number): boolean {
  const stats = attempt(() => fstatSync(fd));
  return stats !== null && !stats.isFIFO() && !stats.isCharacterDevice();
}
