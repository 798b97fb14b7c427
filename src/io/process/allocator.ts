/**
 * Configures glibc's `malloc` so that it returns large buffers to the operating system (H9).
 *
 * By default, `malloc` soon serves every size up to 32 MiB from one heap, which shrinks only at its end. Small objects
 * settle in the gaps that freed values leave, the next large value no longer fits, and the heap grows to a multiple of
 * its contents. With a fixed threshold, each arena chunk and large value has its own mapping instead. `malloc` reads its
 * settings from the environment only when a program starts, so the process replaces itself once to apply them.
 */
import { existsSync, fstatSync } from 'node:fs';
import { inheritedDescriptors, rememberInheritedDescriptors } from './inherited-descriptors.ts';

/** The environment variables for `malloc`. A launcher that sets them spares the node its second start. */
export const ALLOCATOR_VARIABLES: Readonly<Record<string, string>> = {
  MALLOC_MMAP_THRESHOLD_: `${128 * 1024}`,
  // A fixed threshold would otherwise make the heap shrink and grow again for every few socket reads.
  MALLOC_TRIM_THRESHOLD_: `${4 * 1024 * 1024}`,
  // Linux allows a process 65,530 mappings by default, and V8 needs some of them.
  MALLOC_MMAP_MAX_: '32768',
};

/** Matches a path of a file descriptor, as from `<(command)`, and the replacement for bytes that are not valid UTF-8. */
const NOT_REPEATABLE = /\/(?:dev|proc\/\w+)\/fd\/|\ufffd/;

/**
 * Replaces this process with the same program and `ALLOCATOR_VARIABLES`, keeping its process ID and standard streams.
 * Returns instead if the allocator is already configured, or if the new program would lose something that it may need.
 */
export function restartWithTunedAllocator(): void {
  const { env, argv, argv0, execArgv, execPath, platform, versions } = process;
  if (platform !== 'linux' || 'bun' in versions || 'deno' in versions || process.permission !== undefined) return;
  if (env.MALLOC_MMAP_THRESHOLD_ !== undefined || env.GLIBC_TUNABLES?.includes('glibc.malloc.')) return;
  if (process.send !== undefined || `${execArgv} ${env.NODE_OPTIONS}`.includes('--inspect')) return;
  const args = [argv0, ...execArgv, ...argv.slice(1)];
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
