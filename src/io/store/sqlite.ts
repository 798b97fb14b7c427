/**
 * The SQLite driver of the durable store (S22). Calls to `node:sqlite` block, which is why the store runs in a worker
 * thread.
 */
import { DatabaseSync, type StatementSync } from 'node:sqlite';
import { type ErasureProgress, type RejectedRow, StoreError } from '../../durable/store-port.ts';
import { describeFileError, isOutOfSpace } from '../fs/file-errors.ts';
import type { Database, Locked, Row, ScanChunk, Value } from './database.ts';
import { Scrubber } from './scrubber.ts';
import { type SqliteFile, SqliteSnapshot } from './sqlite-file.ts';
import { writeRows } from './sqlite-rows.ts';
import { scanSqlite } from './sqlite-scan.ts';
import type { Changes } from './tables.ts';
import { copyOf, type Dialect, MARK_COLUMNS, ownerOf, SELECT_COPIES, SELECT_OWNER, upsertSql } from './tables.ts';

const CHECKPOINT_BYTES = 64 * 1024 * 1024;
/** Keeps the WAL within the part of a sparse -shm file whose holes are filled. */
const SPARSE_CHECKPOINT_BYTES = 4 * 1024 * 1024;
const BUSY_TIMEOUT_MS = 1000;
const WAL_WARNING_BYTES = 1024 * 1024 * 1024;

/**
 * A statement that writes several rows saves each page that it changes, in case it must be undone. `temp_store` keeps
 * these pages out of a temporary file.
 */
const PRAGMAS = `PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA fullfsync = ON; PRAGMA wal_autocheckpoint = 0;
  PRAGMA cache_size = -16384; PRAGMA cell_size_check = ON; PRAGMA temp_store = MEMORY`;
const MARK = upsertSql('keyval_partitions', MARK_COLUMNS, 1, 'VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)');
const SELECT_COPY = `${SELECT_COPIES} WHERE partition = ?`;

const Code = { busy: 5, readOnly: 8, io: 10, corrupt: 11, full: 13, cannotOpen: 14, noDatabase: 26 } as const;
/**
 * The error codes that a full disk or a quota causes: SQLITE_FULL and SQLITE_IOERR_WRITE, _NOMEM, _SHMOPEN and
 * _SHMSIZE. They do not mean that synced data is corrupt.
 */
const OUT_OF_SPACE_CODES: readonly number[] = [Code.full, 778, 3082, 4618, 4874];
const CORRUPTION_CODES: readonly number[] = [Code.io, Code.corrupt, Code.noDatabase];
const advice: Readonly<Record<number, string>> = {
  [Code.busy]: '; another program is writing to the file',
  [Code.readOnly]: '; this user must be able to write the file and its folder',
  [Code.cannotOpen]: '; check the permissions of the file and its folder, and that its disk has free inodes',
};

export class Sqlite implements Database {
  readonly kind = 'local';
  readonly dialect: Dialect = {
    number: 'integer',
    bytes: 'blob',
    tableOptions: 'STRICT',
    keysOptions: ', WITHOUT ROWID',
    forUpdate: '',
  };
  readonly #file: SqliteFile;
  readonly #isReadOnly: boolean;
  readonly #warn: (message: string) => void;
  readonly #statements: Map<string, StatementSync> = new Map();
  #connection: DatabaseSync | null = null;
  /** Detects concurrent changes while the file is open in SQLite's immutable mode. Null in any other mode. */
  #snapshot: SqliteSnapshot | null = null;
  #checkpointBytes: number = CHECKPOINT_BYTES;
  #hasPieces = true;
  #hasWarnedOfWal = false;
  /** Corruption that was detected between calls, during a checkpoint. The next transaction throws this error. */
  #damage: StoreError | null = null;
  /** The running erasure. It ends with the connection, whose last checkpoint the scrubber would miss. */
  #erasure: { readonly id: string; readonly scrubber: Scrubber } | null = null;

  constructor(file: SqliteFile, isReadOnly: boolean, warn: (message: string) => void) {
    this.#file = file;
    this.#isReadOnly = isReadOnly;
    this.#warn = warn;
  }

  async #connect(): Promise<void> {
    if (!this.#isReadOnly) this.#file.acquire();
    try {
      await this.#open(this.#file.path);
    } catch (cause) {
      const code = ((cause as { errcode?: number }).errcode ?? 0) & 0xff;
      if (!this.#isReadOnly || (code !== Code.cannotOpen && code !== Code.readOnly)) throw cause;
      this.#snapshot = new SqliteSnapshot(this.#file.path);
      await this.#open(this.#snapshot.uri);
    }
  }

  async #open(location: string): Promise<void> {
    const hasSparseShm = !this.#isReadOnly && this.#file.hasSparseShm;
    if (hasSparseShm) this.#file.checkShmSpace();
    this.#checkpointBytes = hasSparseShm ? SPARSE_CHECKPOINT_BYTES : CHECKPOINT_BYTES;
    this.#connection = new DatabaseSync(location, { readOnly: this.#isReadOnly, timeout: BUSY_TIMEOUT_MS });
    try {
      const [[other] = []] = this.#all("SELECT name FROM sqlite_schema WHERE type = 'table'");
      if (other !== undefined && (await this.tables()).length === 0)
        throw new StoreError(
          'unfit',
          `the file is another program's database (it has a table ${other}); use a different file`,
        );
      if (!this.#isReadOnly) this.#connection.exec(`${PRAGMAS}; PRAGMA journal_size_limit = ${this.#checkpointBytes}`);
      // The first write fills the holes for 16 MiB of WAL, so one that changes nothing does it while there is space.
      if (hasSparseShm) this.#connection.exec(`PRAGMA user_version = ${this.#all('PRAGMA user_version')[0]?.[0]}`);
    } catch (cause) {
      this.#disconnect();
      throw cause;
    }
  }

  #prepared(text: string): StatementSync {
    let statement = this.#statements.get(text);
    if (statement === undefined) {
      if (this.#connection === null) throw new StoreError('transient', 'the store was closed');
      statement = this.#connection.prepare(text);
      statement.setReturnArrays(true);
      this.#statements.set(text, statement);
    }
    return statement;
  }

  #all(text: string, ...values: Value[]): Row[] {
    return this.#prepared(text).all(...values) as unknown as Row[];
  }

  async query(text: string, ...values: Value[]): Promise<Row[]> {
    const rows = this.#all(text, ...values);
    const change = this.#snapshot?.findChange();
    if (change) throw change;
    return rows;
  }

  async begin(access: 'read' | 'write'): Promise<void> {
    const damage = this.#damage;
    this.#damage = null;
    if (damage !== null) throw damage;
    this.#file.checkNotReplaced();
    if (this.#connection === null) await this.#connect();
    this.#all(access === 'read' ? 'BEGIN' : 'BEGIN IMMEDIATE');
  }

  async beginWith(partitions: readonly number[]): Promise<Locked> {
    await this.begin('write');
    const [owner] = this.#all(SELECT_OWNER);
    this.#hasPieces = Boolean(owner?.[3]);
    return { owner: ownerOf(owner), copies: partitions.flatMap((one) => this.#all(SELECT_COPY, one).map(copyOf)) };
  }

  async tables(): Promise<string[]> {
    return this.#all("SELECT name FROM sqlite_schema WHERE name GLOB 'keyval_*'").map(([name]) => name as string);
  }

  scan(partition: number): AsyncIterable<ScanChunk> {
    return scanSqlite((text) => this.#prepared(text), partition);
  }

  async apply(changes: Changes): Promise<RejectedRow[]> {
    this.#hasPieces = writeRows((text) => this.#prepared(text), changes, this.#hasPieces);
    return [];
  }

  async finish(changes: Changes, marks: readonly Row[]): Promise<boolean> {
    await this.apply(changes);
    for (const mark of marks) this.#all(MARK, ...mark);
    this.#all('COMMIT');
    return true;
  }

  /**
   * Checkpoints the WAL if it has outgrown its limit. The worker calls this between batches, after it has replied. The
   * next batch then restarts the WAL and truncates it to the limit.
   */
  checkpointIfNeeded(): void {
    try {
      const bytes = this.#file.walBytes;
      if (bytes <= this.#checkpointBytes || this.#connection?.isTransaction !== false) return;
      const isHeldUp = !this.#checkpoint() && bytes >= WAL_WARNING_BYTES;
      if (isHeldUp && !this.#hasWarnedOfWal)
        this.#warn(
          `${this.#file.path}-wal has grown to ${bytes} bytes: stop the program that holds a read transaction open on the database`,
        );
      this.#hasWarnedOfWal = isHeldUp;
    } catch (cause) {
      const error = this.#errorOf(cause);
      if (error.category === 'damaged') this.#damage = error;
      if (this.#erasure !== null) this.#disconnect();
    }
  }

  /** Copies the WAL into the database. Returns false if another connection prevents that. */
  #checkpoint(): boolean {
    const [[isBusy, frames, moved] = []] = this.#all('PRAGMA wal_checkpoint(PASSIVE)');
    if (isBusy || frames !== moved) return false;
    this.#erasure?.scrubber.noteChanges(frames as number);
    return true;
  }

  isScrubbing(id: string): boolean {
    return this.#erasure?.id === id;
  }

  /** Empties the WAL, and overwrites unused bytes of the database for about `sliceMs` (S41). */
  async scrub(id: string, sliceMs: number): Promise<ErasureProgress> {
    if (!this.isScrubbing(id)) {
      this.#disconnect();
      await this.#connect();
      this.#erasure = { id, scrubber: new Scrubber(this.#file.path) };
    }
    if (!this.#checkpoint()) return 'blocked';
    // Waiting for another program's reader would delay the batches.
    this.#connection?.exec(
      `PRAGMA busy_timeout = 0; PRAGMA wal_checkpoint(TRUNCATE); PRAGMA busy_timeout = ${BUSY_TIMEOUT_MS}`,
    );
    await this.begin('write');
    const isWalEmpty = this.#file.walBytes === 0;
    const isDone = isWalEmpty && this.#erasure?.scrubber.step(performance.now() + sliceMs);
    // SQLite would otherwise write the old bytes back from its cache.
    this.#connection?.exec('COMMIT; PRAGMA shrink_memory');
    if (!isDone) return isWalEmpty ? 'more' : 'blocked';
    this.#disconnect();
    return 'done';
  }

  /**
   * Closes the connection after an error and converts `cause` to a `StoreError`. Closing rolls back any open
   * transaction, frees the WAL's disk space, and lets the next connection pick up corrected file permissions.
   */
  failed(cause: unknown): StoreError {
    // A file that changes under an immutable connection can look damaged.
    const change = this.#snapshot?.findChange();
    this.#disconnect();
    return change ?? this.#errorOf(cause);
  }

  #errorOf(cause: unknown): StoreError {
    if (cause instanceof StoreError) return cause;
    const { errcode, code, message } = cause as NodeJS.ErrnoException & { errcode?: number };
    if (code === 'ERR_OUT_OF_RANGE') return new StoreError('damaged', `the file is damaged: ${message}`);
    if (isOutOfSpace(cause) || OUT_OF_SPACE_CODES.includes(errcode ?? 0))
      return new StoreError('transient', `the file cannot be written (${message}); free some space on its disk`);
    if (errcode === undefined) return new StoreError('transient', describeFileError(this.#file.path, cause));
    if (CORRUPTION_CODES.includes(errcode & 0xff))
      return new StoreError('damaged', `the file is damaged, or is not a keyval store (${message})`);
    return new StoreError('transient', `${message}${advice[errcode & 0xff] ?? ''}`);
  }

  isRace(): boolean {
    return false;
  }

  setAside(): string {
    try {
      this.#disconnect();
      return this.#file.setAside();
    } catch (cause) {
      throw this.#errorOf(cause);
    }
  }

  #disconnect(): void {
    const connection = this.#connection;
    this.#connection = null;
    this.#snapshot = null;
    this.#statements.clear();
    connection?.close();
    this.#erasure?.scrubber.close();
    this.#erasure = null;
  }

  close(): void {
    this.#disconnect();
    this.#file.release();
  }
}
