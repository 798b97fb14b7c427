/**
 * Implements the `Disk` interface on a node's state directory (`--data`). Every change is made durable with fsync, and
 * new files appear atomically. This module does not interpret the files' contents.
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
import { type FileHandle, open, rename, rm, truncate } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Disk, DiskStep } from '../../base/ports.ts';
import { type Code, KeyvalError } from '../../errors.ts';
import { LEASE_MS_MAX } from '../../protocol/limits.ts';
import { DirectoryLock } from './directory-lock.ts';
import { isCopy, markOrigin } from './directory-origin.ts';
import { PRIVATE_FILE, syncFile, syncFileNow } from './sync-file.ts';

/** The error code for a disk that is full, read-only or failing, which requires operator action. */
const UNUSABLE: Code = 'KV_STATE';

/** How long a copied directory is treated as a copy. This exceeds the longest lock lease, including clock drift. */
const COPY_MS = 1.25 * LEASE_MS_MAX;

const PRIVATE_DIRECTORY = 0o700;

export class StateDirectory implements Disk {
  readonly path: string;
  readonly wasCopied: boolean;
  readonly #lock: DirectoryLock;
  readonly #markTimer: NodeJS.Timeout | undefined;
  /** The most recently appended file, which stays open for the next append. */
  #appending: { readonly name: string; readonly handle: FileHandle } | null = null;

  private constructor(path: string, lock: DirectoryLock) {
    this.path = path;
    this.#lock = lock;
    this.wasCopied = isCopy(path);
    // Treat the directory as a copy, even across restarts, until every lease that the original node may have granted
    // has expired.
    if (this.wasCopied) this.#markTimer = setTimeout(() => this.#markLate(), COPY_MS).unref();
    else markOrigin(path);
  }

  #markLate(): void {
    try {
      markOrigin(this.path);
    } catch {
      // The directory then still counts as a copy at the next start, which is safe.
    }
  }

  /**
   * Creates the state directory if necessary, checks that it is writable and locks it for this node.
   * @throws KeyvalError KV_USAGE if another node holds the directory, or KV_STATE if it cannot be written.
   */
  static open(path: string): StateDirectory {
    try {
      makeDirectory(path);
      const lock = DirectoryLock.take(path);
      try {
        probe(path);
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
      return new Uint8Array(readFileSync(join(this.path, name)));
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

  async #writeAll(steps: readonly DiskStep[]): Promise<void> {
    for (const step of steps) {
      if (step.kind === 'append') await this.#append(step.name, step.bytes);
      else await this.#change(step);
    }
  }

  async #append(name: string, bytes: Uint8Array): Promise<void> {
    if (this.#appending?.name !== name) {
      await this.#closeAppending();
      this.#appending = { name, handle: await open(join(this.path, name), 'a', PRIVATE_FILE) };
    }
    const { handle } = this.#appending as { handle: FileHandle };
    await writeAll(handle, bytes);
    await handle.datasync();
  }

  async #change(step: Exclude<DiskStep, { kind: 'append' }>): Promise<void> {
    const path = join(this.path, step.name);
    if (this.#appending?.name === step.name) await this.#closeAppending();
    if (step.kind === 'cut') {
      await truncate(path, step.length);
      return syncFile(path, 'r+');
    }
    if (step.kind === 'create') {
      await syncFile(`${path}.part`, 'w', (file) => writeAll(file, step.bytes));
      await rename(`${path}.part`, path);
    } else await rm(path, { force: true });
    await syncFile(this.path, 'r');
  }

  async #closeAppending(): Promise<void> {
    const { handle } = this.#appending ?? {};
    this.#appending = null;
    await handle?.close();
  }

  /** Releases the directory lock. No write may be in progress. */
  async close(): Promise<void> {
    clearTimeout(this.#markTimer);
    await this.#closeAppending();
    this.#lock.release();
  }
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

async function writeAll(handle: FileHandle, bytes: Uint8Array): Promise<void> {
  for (let at = 0; at < bytes.length; ) at += (await handle.write(bytes, at, bytes.length - at)).bytesWritten;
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
  const { code, message } = cause as NodeJS.ErrnoException;
  const why = advice[code ?? ''] ?? message;
  return new KeyvalError(UNUSABLE, `the state directory ${path} cannot be used: ${why}`, { cause });
}
