/**
 * Reads a cleanly closed SQLite file in a directory that cannot be written, such as a mounted snapshot. SQLite cannot
 * create its -wal and -shm files there, so the file must be opened as immutable, which takes no locks and ignores the
 * WAL. That is correct only while there is no WAL and no writer. A writer may still reach the file through another
 * mount, so the reader verifies after each read that the file has not changed.
 */
import { existsSync, realpathSync, statSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { StoreError } from '../../durable/store-port.ts';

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
