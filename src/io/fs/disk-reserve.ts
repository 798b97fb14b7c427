/**
 * Reserves disk space in the state directory, in spare files. When the disk is full, a spare is overwritten and renamed,
 * which needs neither a free block nor a free inode. Deleting it to make space would not be enough: another program can
 * take that space first, and a user who is over a quota or within the blocks reserved for root does not get it at all.
 */

import { randomBytes } from 'node:crypto';
import { appendFile, type FileHandle, rename, rm, stat, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { isOutOfSpace } from './file-errors.ts';
import { PRIVATE_FILE, syncFile } from './sync-file.ts';

const MIB = 1024 * 1024;
/**
 * The Raft log takes one spare, and its next compaction takes three. Every release accepts files whose names start with
 * `lock` in a state directory.
 */
const SPARES = [1, 2, 3, 4].map((number) => `lock-reserve-${number}`);
const RESCUE_SPARE = 'lock-reserve-rescue';
const HEADROOM_BYTES = MIB;
const RESCUE_BYTES = 64 * MIB;
/** The spares grow in steps, of which the first is small, so that they do not slow a node's start. */
const FIRST_STEP_BYTES = 64 * 1024;

export class DiskReserve {
  /** True from a write that failed for lack of space until the spares can grow again. */
  isShort = false;
  /** True if every spare for the Raft log has its full size. */
  isComplete = false;
  readonly #directory: string;
  #fileBytes = 0;
  #stepBytes: number = FIRST_STEP_BYTES;
  #lastTask: Promise<unknown> = Promise.resolve();

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Makes the spares grow until they can replace a file of this size. */
  cover(fileBytes: number): void {
    this.#fileBytes = Math.max(this.#fileBytes, fileBytes);
  }

  /** Enlarges each spare by one step. On a small disk, they take about an eighth of `diskBytes`. It never rejects. */
  grow(diskBytes: number, hasStore: boolean): Promise<void> {
    return this.#runExclusively(async () => {
      const bytes = this.#fileBytes + Math.min(HEADROOM_BYTES, Math.ceil(diskBytes / 64));
      this.isComplete = false;
      try {
        let isComplete = true;
        for (const name of SPARES) isComplete = (await this.#resize(name, bytes)) && isComplete;
        this.isComplete = isComplete;
        if (hasStore) await this.#resize(RESCUE_SPARE, Math.min(RESCUE_BYTES, Math.ceil(diskBytes / 16)));
        this.isShort = false;
      } catch (cause) {
        this.isShort = isOutOfSpace(cause);
      }
      this.#stepBytes = MIB;
    });
  }

  /** Returns true if the spare has reached the size. */
  async #resize(name: string, bytes: number): Promise<boolean> {
    const path = join(this.#directory, name);
    const missing = bytes - ((await sizeOf(path)) ?? 0);
    if (missing < -HEADROOM_BYTES) await truncate(path, bytes);
    // Random bytes also take space on a file system that compresses.
    if (missing > 0) await appendFile(path, randomBytes(Math.min(missing, this.#stepBytes)), { mode: PRIVATE_FILE });
    return missing <= this.#stepBytes;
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

async function sizeOf(path: string): Promise<number | null> {
  return (await stat(path).catch(() => null))?.size ?? null;
}
