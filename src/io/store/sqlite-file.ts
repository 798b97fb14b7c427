/** The files of a SQLite store: private, held by one process (S9), and moved away when they are damaged (S24). */
import { randomUUID } from 'node:crypto';
import { existsSync, realpathSync, renameSync, statSync, writeFileSync } from 'node:fs';
import type { DatabaseSync } from 'node:sqlite';
import { StoreError } from '../../durable/store-port.ts';
import { takeKernelLock } from '../fs/kernel-lock.ts';

export class SqliteFile {
  /** Without symbolic links once it is held: lock and WAL lie beside the real file. */
  path: string;
  readonly #patienceMs: number;
  #lock: DatabaseSync | null = null;
  #refusedSinceMs: number | null = null;
  #inode: number | null = null;

  /** `patienceMs`: for so long another holder may be one that was killed and has not ended yet. */
  constructor(path: string, patienceMs: number) {
    this.path = path;
    this.#patienceMs = patienceMs;
  }

  /** Makes the file if need be. */
  hold(): void {
    if (this.#lock !== null) return;
    // SQLite gives the WAL the same mode.
    if (!existsSync(this.path)) writeFileSync(this.path, '', { flag: 'a', mode: 0o600 });
    this.path = realpathSync(this.path);
    const outcome = takeKernelLock(`${this.path}.lock`, `${this.path}.lock-${randomUUID()}`);
    if (outcome.kind === 'unsupported') {
      const advice = 'its folder must be writable, and on a local disk';
      throw new StoreError('passing', `${this.path}.lock cannot be locked (${outcome.why}); ${advice}`);
    }
    if (outcome.kind === 'held') {
      this.#refusedSinceMs ??= performance.now();
      const trouble = performance.now() - this.#refusedSinceMs < this.#patienceMs ? 'passing' : 'unfit';
      throw new StoreError(trouble, 'another node holds the file; give each node a file of its own');
    }
    this.#lock = outcome.lock;
    this.#refusedSinceMs = null;
    this.#inode = statSync(this.path).ino;
  }

  /** SQLite would go on writing to a file that has no name any more. */
  checkInPlace(): void {
    if (this.#inode === null || statSync(this.path, { throwIfNoEntry: false })?.ino === this.#inode) return;
    throw new StoreError('damaged', 'the file was removed or replaced while the node ran');
  }

  get walBytes(): number {
    return statSync(`${this.path}-wal`, { throwIfNoEntry: false })?.size ?? 0;
  }

  /** The database goes first: without its WAL it would pass for a sound, older one. */
  setAside(): string {
    this.hold();
    const aside = `${this.path}.damaged-${new Date().toISOString().replaceAll(/[-:.]/g, '')}`;
    for (const end of ['', '-wal', '-shm']) if (existsSync(this.path + end)) renameSync(this.path + end, aside + end);
    this.release();
    return aside;
  }

  release(): void {
    this.#lock?.close();
    this.#lock = null;
    this.#inode = null;
  }
}
