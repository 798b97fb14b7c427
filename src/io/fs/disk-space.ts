/**
 * Reads the size and the free space of a disk. On Linux, `statfs` counts in units of `frsize`, which older versions of
 * Node.js omit. Its `bsize` is only the preferred size of a transfer: virtiofs reports 1 MiB, and counts in 4 KiB.
 */

import { execFile } from 'node:child_process';
import type { StatsFs } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { promisify } from 'node:util';

/** The `type` of all FUSE file systems, including virtiofs. Their servers choose both sizes freely. */
const FUSE_TYPE = 0x6573_5546;
/**
 * The largest `bsize` that is trusted as the unit of the block counts. A larger one may be only a transfer size, except
 * on NFS and ZFS.
 */
const BLOCK_BYTES_MAX: number = 64 * 1024;
const LARGE_BLOCK_TYPES: readonly number[] = [0x6969, 0x2fc1_2fc1];
const STAT_TIMEOUT_MS = 5000;

type RawStats = Omit<StatsFs, 'frsize'> & { readonly frsize?: number };

export interface DiskStats extends Pick<StatsFs, 'blocks' | 'bfree' | 'bavail' | 'files' | 'ffree'> {
  /** The file system's magic number. */
  readonly type?: number;
  /** The unit of the block counts, or null if it is unknown. */
  readonly blockBytes: number | null;
}

/** Measures a disk. Returns null if that fails, or if the disk reports no size. */
export type ReadDisk = () => Promise<DiskStats | null>;

/** Returns a function that measures the disk of `path`. */
export function diskReader(path: string, readStats: (path: string) => Promise<RawStats> = statfs): ReadDisk {
  let queried: Promise<number | null> | undefined;
  return async () => {
    const stats = await readStats(path).catch(() => null);
    if (stats === null || stats.blocks === 0) return null;
    if (stats.frsize || countsInBsize(stats)) return { ...stats, blockBytes: stats.frsize || stats.bsize };
    queried ??= queryBlockBytes(path);
    return { ...stats, blockBytes: await queried };
  };
}

function countsInBsize({ type, bsize }: RawStats): boolean {
  if (process.platform !== 'linux' || LARGE_BLOCK_TYPES.includes(type)) return true;
  return type !== FUSE_TYPE && bsize <= BLOCK_BYTES_MAX;
}

/** Returns `frsize` as the program `stat` reports it, or null if that fails. */
async function queryBlockBytes(path: string): Promise<number | null> {
  try {
    const { stdout } = await promisify(execFile)('stat', ['-f', '-c', '%S', '--', path], { timeout: STAT_TIMEOUT_MS });
    return Number(stdout) || null;
  } catch {
    return null;
  }
}
