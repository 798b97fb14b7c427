/**
 * Manages the files of a SQLite store. It creates them with owner-only permissions, locks them against other processes
 * (S9), and renames them if they are corrupt (S24).
 */
import { randomUUID } from 'node:crypto';
import { existsSync, realpathSync, renameSync, statSync, writeFileSync } from 'node:fs';
import type { DatabaseSync } from 'node:sqlite';
import { StoreError } from '../../durable/store-port.ts';
import { takeKernelLock } from '../fs/kernel-lock.ts';

/** SQLite itself uses the suffix `-journal`. */
const JOURNAL_SUFFIX = '.journal';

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
      const trouble = performance.now() - this.#blockedSinceMs < this.#lockWaitMs ? 'transient' : 'unfit';
      throw new StoreError(trouble, 'the file is locked by another node; each node needs its own file');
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
    for (const end of ['', '-wal', '-shm', JOURNAL_SUFFIX])
      if (existsSync(this.path + end)) renameSync(this.path + end, aside + end);
    this.release();
    return aside;
  }

  release(): void {
    this.#lock?.close();
    this.#lock = null;
    this.#inode = null;
  }
}
