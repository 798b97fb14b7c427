/**
 * Manages the files of a SQLite store. It creates them with owner-only permissions, locks them against other processes
 * (S9), and renames them if they are corrupt (S24).
 */

import { randomUUID } from 'node:crypto';
import { existsSync, realpathSync, renameSync, rmSync, statfsSync, statSync, writeFileSync } from 'node:fs';
import type { DatabaseSync } from 'node:sqlite';
import { pathToFileURL } from 'node:url';
import { StoreError } from '../../durable/store-port.ts';
import { takeKernelLock } from '../fs/kernel-lock.ts';

/** SQLite itself uses the suffix `-journal`. */
const JOURNAL_SUFFIX = '.journal';
export const FILE_SUFFIXES: readonly string[] = ['', '-wal', '-shm', JOURNAL_SUFFIX];

/** The distance between the bytes that SQLite writes to allocate its -shm file. */
const SHM_STRIDE_BYTES = 4096;
/** More than the first 32 KiB of the -shm file and a small transaction need. */
const SHM_SPACE_BYTES: number = 128 * 1024;

export class SqliteFile {
  /**
   * The path of the database file. `acquire` resolves symbolic links in it, because the lock file and the WAL must be
   * next to the real file.
   */
  path: string;
  readonly #lockWaitMs: number;
  #lock: DatabaseSync | null = null;
  #blockedSinceMs: number | null = null;
  #inode: number | null = null;

  /**
   * @param lockWaitMs How long a lock held by another process counts as a transient failure. That process may have been
   *   killed and not have exited yet.
   */
  constructor(path: string, lockWaitMs: number) {
    this.path = path;
    this.#lockWaitMs = lockWaitMs;
  }

  /**
   * Takes the exclusive lock on the database file, and creates the file if it does not exist.
   * @throws StoreError if the file cannot be locked.
   */
  acquire(): void {
    if (this.#lock !== null) return;
    // SQLite creates the WAL with the same permissions as the database file.
    if (!existsSync(this.path)) writeFileSync(this.path, '', { flag: 'a', mode: 0o600 });
    this.path = realpathSync(this.path);
    const outcome = takeKernelLock(`${this.path}.lock`, `${this.path}.lock-${randomUUID()}`);
    if (outcome.kind === 'unsupported') {
      const advice = 'its folder must be writable, and on a local disk';
      throw new StoreError('transient', `${this.path}.lock cannot be locked (${outcome.why}); ${advice}`);
    }
    if (outcome.kind === 'held') {
      this.#blockedSinceMs ??= performance.now();
      const category = performance.now() - this.#blockedSinceMs < this.#lockWaitMs ? 'transient' : 'unfit';
      throw new StoreError(category, 'the file is locked by another node; each node needs its own file');
    }
    this.#lock = outcome.lock;
    this.#blockedSinceMs = null;
    this.#inode = statSync(this.path).ino;
  }

  /**
   * Throws if the database file was deleted or replaced since it was locked. SQLite would not notice, and would keep
   * writing to the unlinked file.
   */
  checkNotReplaced(): void {
    if (this.#inode === null || statSync(this.path, { throwIfNoEntry: false })?.ino === this.#inode) return;
    throw new StoreError('damaged', 'the file was removed or replaced while the node was running');
  }

  /**
   * True if the disk's blocks are so small that the -shm file has holes, as on an ext4 volume below 512 MiB. SQLite maps
   * that file into memory, so the process gets SIGBUS if it writes to a hole while the disk is full.
   */
  get hasSparseShm(): boolean {
    return statfsSync(this.path).bsize < SHM_STRIDE_BYTES;
  }

  /**
   * Throws if the disk lacks space for the -shm file. It writes a file to find out, because `statfs` shows neither a
   * quota nor the blocks that root may use.
   */
  checkShmSpace(): void {
    const probe = `${this.path}.lock-space`;
    try {
      writeFileSync(probe, new Uint8Array(SHM_SPACE_BYTES));
    } finally {
      rmSync(probe, { force: true });
    }
  }

  /** The path of the journal, which is next to the real database file (S34). */
  get journalPath(): string {
    return (this.#lock === null ? realpathSync(this.path) : this.path) + JOURNAL_SUFFIX;
  }

  get walBytes(): number {
    return statSync(`${this.path}-wal`, { throwIfNoEntry: false })?.size ?? 0;
  }

  /**
   * Renames the corrupt database and its WAL and journal, releases the lock, and returns the new path. The database is
   * renamed first: if it were left behind without its WAL, it would look like an intact but older database.
   */
  setAside(): string {
    this.acquire();
    const aside = `${this.path}.damaged-${new Date().toISOString().replaceAll(/[-:.]/g, '')}`;
    const ends = FILE_SUFFIXES.filter((end) => existsSync(this.path + end));
    for (const end of ends) renameSync(this.path + end, aside + end);
    this.release();
    return ends.length > 0 ? aside : '';
  }

  release(): void {
    this.#lock?.close();
    this.#lock = null;
    this.#inode = null;
  }
}

/**
 * Reads a cleanly closed SQLite file in a directory that cannot be written, such as a mounted snapshot. SQLite cannot
 * create its -wal and -shm files there, so the file must be opened as immutable, which takes no locks and ignores the
 * WAL. That is correct only while there is no WAL and no writer. A writer may still reach the file through another
 * mount, so the reader verifies after each read that the file has not changed.
 */
export class SqliteSnapshot {
  /** The name under which SQLite opens the file. */
  readonly uri: string;
  readonly #path: string;
  readonly #fingerprint: string;

  /** @throws StoreError if the file has a WAL or a journal, which may hold committed writes. */
  constructor(path: string) {
    this.#path = realpathSync(path);
    this.uri = `${pathToFileURL(this.#path).href}?immutable=1`;
    this.#fingerprint = this.#takeFingerprint();
    const log = this.#findLog();
    if (log !== undefined)
      throw new StoreError(
        'transient',
        `${log} may hold the latest writes, and SQLite cannot read it there; copy it and the database file to a writable folder`,
      );
  }

  /** Returns an error if a writer has opened or changed the file, and null otherwise. */
  findChange(): StoreError | null {
    if (this.#findLog() === undefined && this.#takeFingerprint() === this.#fingerprint) return null;
    return new StoreError('transient', 'another program opened or changed the file while it was read; try again');
  }

  #findLog(): string | undefined {
    return [`${this.#path}-wal`, `${this.#path}-journal`].find((path) => existsSync(path));
  }

  #takeFingerprint(): string {
    const stats = statSync(this.#path, { bigint: true, throwIfNoEntry: false });
    return `${stats?.ino} ${stats?.size} ${stats?.mtimeNs} ${stats?.ctimeNs}`;
  }
}
