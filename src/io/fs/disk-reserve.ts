/**
 * Reserves disk space in the state directory, in spare files. When the disk is full, a spare is overwritten and
 * renamed, which needs neither a free block nor a free inode. Deleting it to make space would not be enough: another
 * program can take that space first, and a user who is over a quota or within the blocks reserved for root does not get
 * it at all.
 *
 * The spares grow only into space that the store does not need. They retain their size when the disk fills later, also
 * across a restart, because that is when they are used.
 */

import { randomBytes } from 'node:crypto';
import { appendFile, type FileHandle, rename, rm, stat, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import type { DiskStats, ReadDisk } from './disk-space.ts';
import { errorCodeOf, isOutOfSpace } from './file-errors.ts';
import { PRIVATE_FILE, syncFile } from './sync-file.ts';

const MIB = 1024 * 1024;
/**
 * The names of the spare files for the Raft log. The log takes one, and its next compaction takes three. The names
 * start with `lock`, because every release accepts such files in a state directory.
 */
const SPARES = [1, 2, 3, 4].map((number) => `lock-reserve-${number}`);
export const RESCUE_SPARE = 'lock-reserve-rescue';
const HEADROOM_BYTES = MIB;
const RESCUE_BYTES = 64 * MIB;
/** The first step by which the spares grow. It is small, so that they do not slow a node's start. */
const FIRST_STEP_BYTES = 64 * 1024;
/**
 * The limits of the margin that the spares leave free, which is normally a quarter of the disk. The minimum fits a
 * store's WAL and journal.
 */
const MARGIN_BYTES_MIN = 72 * MIB;
const MARGIN_BYTES_MAX = 256 * MIB;
const MARGIN_INODES = 16;
/** The share of the free space that a spare may take even from the margin. A failover needs very little. */
const SCARCE_SHARE = 1 / 128;
/** The smallest unit in which a disk counts its space. */
const SECTOR_BYTES = 512;

export class DiskReserve {
  /** True from a write that failed for lack of space until the spares can grow again. */
  isShort = false;
  /** True if every spare for the Raft log has its full size. */
  isComplete = false;
  readonly #directory: string;
  #fileBytes = 0;
  #stepBytes: number = FIRST_STEP_BYTES;
  /** The size that the rescue spare had when it started to grow, or null if it is not growing. */
  #rescueStartBytes: number | null = null;
  #rescueBytesMax: number = RESCUE_BYTES;
  #lastTask: Promise<unknown> = Promise.resolve();

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Makes the spares grow until they can replace a file of this size. */
  cover(fileBytes: number): void {
    this.#fileBytes = Math.max(this.#fileBytes, fileBytes);
  }

  /**
   * Enlarges each spare by one step. On a small disk, they take about an eighth of it. The disk is measured for each
   * spare, because other nodes may be growing theirs on it. It never rejects.
   */
  grow(readDisk: ReadDisk, hasStore: boolean): Promise<void> {
    return this.#runExclusively(async () => {
      const disk = await readDisk();
      const bytes = this.#fileBytes + Math.min(HEADROOM_BYTES, Math.ceil(totalBytesOf(disk) / 64));
      this.isComplete = false;
      try {
        let isComplete = true;
        for (const name of SPARES) isComplete = (await this.#resize(name, bytes, readDisk)) && isComplete;
        this.isComplete = isComplete;
        if (hasStore) await this.#growRescueSpare(Math.ceil(totalBytesOf(disk) / 16), readDisk);
        this.isShort = false;
      } catch (cause) {
        this.isShort = isOutOfSpace(cause);
        if (this.isShort && (disk === null || errorCodeOf(cause) === 'EDQUOT')) await this.#shrinkRescueSpare();
      }
      this.#stepBytes = MIB;
    });
  }

  async #growRescueSpare(bytes: number, readDisk: ReadDisk): Promise<void> {
    this.#rescueStartBytes ??= (await sizeOf(join(this.#directory, RESCUE_SPARE))) ?? 0;
    if (await this.#resize(RESCUE_SPARE, Math.min(this.#rescueBytesMax, bytes), readDisk))
      this.#rescueStartBytes = null;
  }

  /**
   * Returns most of the space that a growing rescue spare has taken, and stops its growth. This is for a limit that
   * `statfs` does not show, such as a user quota, and that the spare can therefore find only by reaching it.
   */
  async #shrinkRescueSpare(): Promise<void> {
    const path = join(this.#directory, RESCUE_SPARE);
    const bytes = (await sizeOf(path)) ?? 0;
    if (this.#rescueStartBytes === null || bytes <= this.#rescueStartBytes) return;
    this.#rescueBytesMax = Math.max(this.#rescueStartBytes, Math.ceil(bytes / 16));
    this.#rescueStartBytes = null;
    await truncate(path, this.#rescueBytesMax).catch(() => undefined);
  }

  /** Grows a spare by one step towards `bytes`, or truncates an oversized one. Returns true if it is large enough. */
  async #resize(name: string, bytes: number, readDisk: ReadDisk): Promise<boolean> {
    const path = join(this.#directory, name);
    const size = (await sizeOf(path)) ?? 0;
    if (size > bytes + HEADROOM_BYTES) await truncate(path, bytes);
    if (size >= bytes) return true;
    const added = Math.min(bytes - size, this.#stepBytes, growthMax(size, await readDisk()));
    // Random bytes also take space on a file system that compresses.
    if (added > 0) await appendFile(path, randomBytes(added), { mode: PRIVATE_FILE });
    return size + added === bytes;
  }

  /**
   * Overwrites a spare with `write`, syncs it and renames it to `path`. Returns false if no spare is left.
   * @throws Error if that fails. The spare is then deleted, which is how it frees space on a copy-on-write file system.
   */
  replace(path: string, write: (file: FileHandle, spareBytes: number) => Promise<void>): Promise<boolean> {
    return this.#runExclusively(async () => {
      this.isShort = true;
      this.isComplete = false;
      // The first spares are refilled first, so on a full disk they may be incomplete.
      for (const name of SPARES.toReversed()) {
        const spare = join(this.#directory, name);
        const bytes = await sizeOf(spare);
        if (bytes === null) continue;
        try {
          await syncFile(spare, 'r+', (file) => write(file, bytes));
          await rename(spare, path);
          return true;
        } finally {
          await rm(spare, { force: true });
        }
      }
      return false;
    });
  }

  /** Calls `use` with the path of the spare for a rescue file, which may not exist. */
  withRescueSpare(use: (spare: string) => Promise<void>): Promise<void> {
    return this.#runExclusively(() => use(join(this.#directory, RESCUE_SPARE)));
  }

  #runExclusively<T>(task: () => Promise<T>): Promise<T> {
    const result = this.#lastTask.then(task);
    this.#lastTask = result.catch(() => undefined);
    return result;
  }
}

function totalBytesOf(disk: DiskStats | null): number {
  return disk?.blockBytes ? disk.blocks * disk.blockBytes : Infinity;
}

/** Returns how many bytes a spare of this size may add. The result is negative if it has more than its share. */
function growthMax(size: number, disk: DiskStats | null): number {
  if (disk === null) return Infinity;
  if (size === 0 && disk.files > 0 && disk.ffree <= MARGIN_INODES) return 0;
  const [totalBytes, freeBytes] = [totalBytesOf(disk), disk.bavail * (disk.blockBytes ?? SECTOR_BYTES)];
  const margin = Math.min(Math.max(MARGIN_BYTES_MIN, totalBytes / 4), MARGIN_BYTES_MAX, totalBytes / 2);
  return Math.floor(Math.max(freeBytes - margin, freeBytes * SCARCE_SHARE - size));
}

async function sizeOf(path: string): Promise<number | null> {
  return (await stat(path).catch(() => null))?.size ?? null;
}
