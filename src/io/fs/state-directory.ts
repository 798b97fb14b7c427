/**
 * Implements the `Disk` interface on a node's state directory (`--data`). Every change is made durable with fsync, and
 * new files appear atomically. This module does not interpret the files' contents. On a full disk, a write uses
 * the reserve (disk-reserve.ts). If that is used up, the write waits for space, and Raft treats the disk as stalled.
 */

import {
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { type FileHandle, open, readFile, rename, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { Disk, DiskStep } from '../../base/ports.ts';
import { type Code, KeyvalError } from '../../errors.ts';
import { LEASE_MS_MAX } from '../../protocol/limits.ts';
import { attempt } from '../process/proc-files.ts';
import { DirectoryLock } from './directory-lock.ts';
import { hasOrigin, isCopy, markOrigin } from './directory-origin.ts';
import { DiskReserve } from './disk-reserve.ts';
import type { ReadDisk } from './disk-space.ts';
import { errorCodeOf, isOutOfSpace } from './file-errors.ts';
import { PADDING_BYTES_MIN, pad, unpad } from './padding.ts';
import { syncFile, syncFileNow, writeAt } from './sync-file.ts';

/** The error code for a disk that is full, read-only or failing, which requires operator action. */
const UNUSABLE: Code = 'KV_STATE';

/** How long a copied directory is treated as a copy. This exceeds the longest lock lease, including clock drift. */
const COPY_MS = 1.25 * LEASE_MS_MAX;

const PRIVATE_DIRECTORY = 0o700;
const RETRY_MS = 100;

interface OpenFile {
  readonly name: string;
  readonly handle: FileHandle;
  /** The length of the contents, without padding or the remains of a failed append. */
  length: number;
  /** The length up to which the contents can overwrite padding, or 0 if the file has none. */
  capacity: number;
}

export class StateDirectory implements Disk {
  readonly path: string;
  readonly wasCopied: boolean;
  readonly reserve: DiskReserve;
  readonly #lock: DirectoryLock;
  /** When to mark the directory as the original. Infinite once that has been done. */
  #markAtMs = 0;
  #waitsForSpace = true;
  /** The most recently appended file, which stays open for the next append. */
  #appending: OpenFile | null = null;

  private constructor(path: string, lock: DirectoryLock) {
    this.path = path;
    this.#lock = lock;
    this.reserve = new DiskReserve(path);
    this.wasCopied = isCopy(path);
    // Treat the directory as a copy, even across restarts, until every lease that the original node may have granted
    // has expired.
    if (this.wasCopied) this.#markAtMs = performance.now() + COPY_MS;
    try {
      probe(path);
      this.#markIfDue();
    } catch (cause) {
      // Only a new node, which has no reserve, needs free space to start.
      if (!isOutOfSpace(cause) || !hasOrigin(path)) throw cause;
    }
  }

  #markIfDue(): void {
    if (performance.now() < this.#markAtMs) return;
    markOrigin(this.path);
    this.#markAtMs = Infinity;
  }

  /** Resolves to true if the directory was deleted, emptied or replaced, and to null if the disk reports an error. */
  isMissing(): Promise<boolean | null> {
    return this.#lock.isMissingFrom(this.path);
  }

  /** Enlarges the reserve, and writes the files that were postponed at the start. Call it periodically. */
  async maintain(readDisk: ReadDisk, hasStore: boolean): Promise<void> {
    await this.reserve.grow(readDisk, hasStore);
    attempt(() => this.#lock.writeFile(this.path));
    attempt(() => this.#markIfDue());
  }

  /**
   * Creates the state directory if necessary, checks that it is writable and locks it for this node.
   * @throws KeyvalError KV_USAGE if another node holds the directory, or KV_STATE if it cannot be written.
   */
  static open(path: string): StateDirectory {
    if (process.platform === 'win32')
      throw new KeyvalError(UNUSABLE, `the state directory ${path} cannot be synced on Windows; run the node in WSL 2`);
    try {
      makeDirectory(path);
      const lock = DirectoryLock.take(path);
      try {
        syncParents(realpathSync(path));
        return new StateDirectory(path, lock);
      } catch (cause) {
        lock.release();
        throw cause;
      }
    } catch (cause) {
      throw unusable(path, cause);
    }
  }

  /** The reason why the directory lock cannot exclude nodes in other containers, or '' if it can. */
  get lockUnsupportedReason(): string {
    return this.#lock.unsupportedReason;
  }

  list(): string[] {
    try {
      return readdirSync(this.path);
    } catch (cause) {
      throw unusable(this.path, cause);
    }
  }

  read(name: string): Uint8Array | null {
    try {
      const contents = unpad(readFileSync(join(this.path, name)));
      this.reserve.cover(contents.length);
      return new Uint8Array(contents);
    } catch (cause) {
      if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return null;
      throw unusable(join(this.path, name), cause);
    }
  }

  sync(names: readonly string[]): void {
    try {
      for (const name of names) syncFileNow(join(this.path, name), 'r+');
      syncFileNow(this.path, 'r');
    } catch (cause) {
      throw unusable(this.path, cause);
    }
  }

  write(steps: readonly DiskStep[], done: (error: Error | null) => void): void {
    this.#writeAll(steps).then(
      () => done(null),
      (cause) => done(unusable(this.path, cause)),
    );
  }

  stopWaiting(): void {
    this.#waitsForSpace = false;
  }

  async #writeAll(steps: readonly DiskStep[]): Promise<void> {
    for (const step of steps) {
      const isRenamed = await this.#retry(() => this.#perform(step).catch((cause) => this.#useReserve(step, cause)));
      if (isRenamed) await this.#retry(() => syncFile(this.path, 'r'));
    }
  }

  async #retry<T>(write: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await write();
      } catch (cause) {
        if (!isOutOfSpace(cause) || !this.#waitsForSpace) throw cause;
      }
      await setTimeout(RETRY_MS);
    }
  }

  /** Performs a step, and returns true if the directory must be synced. A failed step can be repeated. */
  async #perform(step: DiskStep): Promise<boolean> {
    if (step.kind === 'append' || step.kind === 'cut') {
      const file = await this.#openAppending(step.name);
      await (step.kind === 'append' ? this.#append(file, step.bytes) : cut(file, step.length));
      return false;
    }
    const path = join(this.path, step.name);
    if (this.#appending?.name === step.name) await this.#closeAppending();
    if (step.kind === 'create') {
      this.reserve.cover(step.bytes.length);
      await syncFile(`${path}.part`, 'w', (file) => writeAt(file, step.bytes, 0));
      await rename(`${path}.part`, path);
    } else await rm(path, { force: true });
    return true;
  }

  async #append(file: OpenFile, bytes: Uint8Array): Promise<void> {
    const length = file.length + bytes.length;
    this.reserve.cover(length);
    if (file.capacity > 0 && (length > file.capacity || this.reserve.isComplete)) {
      file.capacity = 0;
      await cut(file, file.length);
    }
    await writeAt(file.handle, bytes, file.length);
    await file.handle.datasync();
    file.length = length;
  }

  /** Performs a step that has failed with `cause` by replacing its file with a spare. Throws if that cannot help. */
  async #useReserve(step: DiskStep, cause: unknown): Promise<true> {
    if (!isOutOfSpace(cause) || !('bytes' in step)) throw cause;
    const path = join(this.path, step.name);
    await rm(`${path}.part`, { force: true });
    const isReplaced = await this.reserve.replace(path, async (spare, spareBytes) => {
      let { bytes } = step;
      if (step.kind === 'append') {
        const { length } = await this.#openAppending(step.name);
        bytes = pad(Buffer.concat([(await readFile(path)).subarray(0, length), bytes]), spareBytes);
      }
      await writeAt(spare, bytes, 0);
      await spare.truncate(bytes.length);
    });
    if (!isReplaced) throw cause;
    // Closing can report the failed write again, which must not repeat the step.
    await this.#closeAppending().catch(() => undefined);
    return true;
  }

  async #openAppending(name: string): Promise<OpenFile> {
    if (this.#appending?.name === name) return this.#appending;
    await this.#closeAppending();
    const path = join(this.path, name);
    const bytes = await readFile(path);
    const { length } = unpad(bytes);
    const capacity = length < bytes.length ? bytes.length - PADDING_BYTES_MIN : 0;
    this.#appending = { name, handle: await open(path, 'r+'), length, capacity };
    return this.#appending;
  }

  async #closeAppending(): Promise<void> {
    const { handle } = this.#appending ?? {};
    this.#appending = null;
    await handle?.close();
  }

  /** Releases the directory lock. No write may be in progress. */
  async close(): Promise<void> {
    await this.#closeAppending();
    this.#lock.release();
  }
}

/** Tells Git to ignore a folder, unless the folder already has a `.gitignore`. A failure is harmless, and is ignored. */
export function hideFromGit(folder: string): void {
  attempt(() => writeFileSync(join(folder, '.gitignore'), '*\n', { flag: 'wx' }));
}

/** Creates a directory and its parents one level at a time, because a recursive mkdir hides the original error. */
function makeDirectory(path: string, mayLackParent = true): void {
  try {
    mkdirSync(path, { mode: PRIVATE_DIRECTORY });
  } catch (cause) {
    const isParentMissing = (cause as NodeJS.ErrnoException).code === 'ENOENT' && dirname(path) !== path;
    if (isParentMissing && mayLackParent) {
      makeDirectory(dirname(path));
      makeDirectory(path, false);
    } else if (!statSync(path, { throwIfNoEntry: false })?.isDirectory()) throw cause;
  }
}

/** Shortens the contents of a file. A padded file retains its disk blocks. */
async function cut(file: OpenFile, length: number): Promise<void> {
  if (file.capacity > 0) await writeAt(file.handle, new Uint8Array(file.length - length), length);
  else await file.handle.truncate(length);
  await file.handle.sync();
  file.length = length;
}

/**
 * Calls fsync on every ancestor directory on the same file system. Any of them may have just been created, either now
 * or by an earlier run that crashed before syncing.
 */
function syncParents(path: string): void {
  const parent = dirname(path);
  if (parent === path || statSync(parent).dev !== statSync(path).dev) return;
  try {
    syncFileNow(parent, 'r');
  } catch (cause) {
    // Ignore other errors: a directory that this process cannot read was not created by it.
    if ((cause as NodeJS.ErrnoException).code === 'EIO') throw cause;
  }
  syncParents(parent);
}

/**
 * Checks that files can be written, synced and renamed in the directory. This reports a problem at startup instead of
 * at the node's first Raft vote.
 */
function probe(path: string): void {
  const file = join(path, 'lock-probe');
  try {
    syncFileNow(`${file}.part`, 'w', (descriptor) => writeFileSync(descriptor, 'probe'));
    renameSync(`${file}.part`, file);
  } finally {
    rmSync(`${file}.part`, { force: true });
    rmSync(file, { force: true });
  }
}

const advice: Readonly<Record<string, string>> = {
  ENOSPC: 'the disk is full; free some space and start the node again',
  EDQUOT: 'the disk quota is used up; free some space and start the node again',
  EROFS: 'the file system is read-only; mount it for writing, or specify another directory with --data',
  EACCES: 'this user has no write permission; change its owner, or specify another directory with --data',
  EPERM: 'this user has no write permission; change its owner, or specify another directory with --data',
  ENOTDIR: 'the path refers to a file; specify a directory with --data',
  EEXIST: 'the path refers to a file; specify a directory with --data',
  ENAMETOOLONG: 'the path is too long; specify a shorter one with --data',
  ELOOP: 'its symbolic links form a loop; specify another directory with --data',
  EISDIR: 'it contains a directory where a file is expected; specify another directory with --data',
  EIO: 'the disk reports errors; check the system log, and replace the disk before starting the node again',
  EMFILE: 'too many files are open; raise the limit (ulimit -n) and start the node again',
};

function unusable(path: string, cause: unknown): KeyvalError {
  if (cause instanceof KeyvalError) return cause;
  const why = advice[errorCodeOf(cause) ?? ''] ?? (cause as Error).message;
  return new KeyvalError(UNUSABLE, `the state directory ${path} cannot be used: ${why}`, { cause });
}
