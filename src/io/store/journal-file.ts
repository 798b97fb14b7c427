/**
 * The worker thread's side of a SQLite store's journal (S34). It creates and deletes the file, reads it, and merges its
 * records into the database. The table `keyval_journal` names the journal and the last generation that was merged. It
 * exists only while there is a journal, and for that time the store has at least format 2.
 */

import { randomInt } from 'node:crypto';
import {
  closeSync,
  fdatasyncSync,
  fstatSync,
  openSync,
  readFileSync,
  readSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { type StoredCopy, StoreError } from '../../durable/store-port.ts';
import { describeFileError } from '../fs/file-errors.ts';
import { syncFolderOf } from '../fs/long-files.ts';
import { attempt } from '../process/proc-files.ts';
import type { ChangeLog } from './change-log.ts';
import type { Database } from './database.ts';
import { JournalChanges } from './journal-changes.ts';
import {
  decodeRecords,
  encodeLabel,
  FILE_BYTES,
  type Generation,
  HALF_BYTES,
  hasLabel,
  offsetOf,
  RECORDS_BYTES,
} from './journal-format.ts';
import { NetChanges } from './net-changes.ts';
import type { SqliteFile } from './sqlite-file.ts';
import { markRow, UPDATE_FORMAT } from './tables.ts';

const TABLE = 'keyval_journal';
const ID_MAX = 2 ** 48 - 1;
const NO_BYTES: Buffer = Buffer.alloc(0);
/** The file is filled in small writes, so that the kernel caches it in small pages, which it writes back one by one. */
const FILL_BYTES = 4096;
/** The coarsest resolution of file times. A file that changed more recently can change again without a new time. */
const FILE_TIME_STEP_MS = 1100;

/** A new, empty journal, and the copies in the tables from which it continues. */
export interface StartedJournal {
  readonly path: string;
  readonly id: number;
  readonly copies: readonly StoredCopy[];
}

export class JournalFile {
  readonly #file: SqliteFile;
  readonly #database: Database;
  readonly #log: ChangeLog;
  readonly #isReadOnly: boolean;
  /** The inode of the journal that this thread has created. */
  #inode: number | null = null;
  /** The buffer that `#readGeneration` reuses. */
  #image: Buffer | null = null;
  /** The file that `loadCached` has read, and the generations that were decoded from it. Every `load` discards them. */
  #cached: { readonly stamp: string; readonly contents: Buffer | null } | null = null;
  readonly #decoded: Map<string, ReturnType<typeof decodeRecords>> = new Map();

  constructor(file: SqliteFile, database: Database, log: ChangeLog, isReadOnly: boolean) {
    this.#log = log;
    this.#file = file;
    this.#database = database;
    this.#isReadOnly = isReadOnly;
  }

  /**
   * Returns the contents of the journal, or null if there is no such file. Call it before a transaction reads anything:
   * a running node may overwrite records as soon as they are in the tables.
   */
  load(read: (descriptor: number) => Buffer = readFileSync): Buffer | null {
    this.#cached = null;
    this.#decoded.clear();
    const path = this.#file.journalPath;
    let descriptor: number | null = null;
    try {
      descriptor = openSync(path, this.#isReadOnly ? 'r' : 'r+');
      // A process that was killed may have left a record that is not on the disk yet.
      if (!this.#isReadOnly) fdatasyncSync(descriptor);
      return read(descriptor);
    } catch (cause) {
      if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return null;
      throw new StoreError('transient', describeFileError(path, cause));
    } finally {
      if (descriptor !== null) closeSync(descriptor);
    }
  }

  /** Reads only the label and one generation's half of the file. The next call overwrites the result. */
  #readGeneration(descriptor: number, generation: number): Buffer {
    this.#image ??= Buffer.alloc(FILE_BYTES);
    const image = this.#image;
    const read = (at: number, length: number): boolean => readSync(descriptor, image, at, length, at) === length;
    const isComplete = read(offsetOf(generation), HALF_BYTES) && read(RECORDS_BYTES, FILE_BYTES - RECORDS_BYTES);
    return isComplete && fstatSync(descriptor).size === FILE_BYTES ? image : readFileSync(descriptor);
  }

  /** Like `load`, but reads an unchanged file only once, because a restart needs it for every partition. */
  loadCached(): Buffer | null {
    const stats = attempt(() => statSync(this.#file.journalPath));
    if (stats === null || Date.now() - stats.ctimeMs < FILE_TIME_STEP_MS) return this.load();
    const stamp = `${stats.ino} ${stats.ctimeMs}`;
    if (this.#cached?.stamp !== stamp) this.#cached = { stamp, contents: this.load() };
    return this.#cached.contents;
  }

  #recordsOf(file: Buffer, generation: Generation): ReturnType<typeof decodeRecords> {
    if (file !== this.#cached?.contents) return decodeRecords(file, generation);
    const name = `${generation.id} ${generation.generation}`;
    const decoded = this.#decoded.get(name) ?? decodeRecords(file, generation);
    this.#decoded.set(name, decoded);
    return decoded;
  }

  /** Returns false if the database or the journal may have been removed or replaced. It reads neither. */
  hasFiles(): boolean {
    try {
      this.#file.checkNotReplaced();
      return statSync(this.#file.journalPath).ino === this.#inode;
    } catch {
      return false;
    }
  }

  /** Returns the changes that `contents`, the result of `load`, makes to `copies`. Requires an open transaction. */
  async changes(contents: Buffer | null, copies: readonly StoredCopy[]): Promise<JournalChanges> {
    return this.#decode(contents, copies, await this.#lastMerged(), 2);
  }

  async #lastMerged(): Promise<Generation | null> {
    if (!(await this.#database.tables()).includes(TABLE)) return null;
    const [[id = 0, generation = 0] = []] = await this.#database.query(`SELECT id, generation FROM ${TABLE}`);
    return { id, generation } as Generation;
  }

  /** Combines the `count` generations after `merged`. */
  #decode(
    contents: Buffer | null,
    copies: readonly StoredCopy[],
    merged: Generation | null,
    count: number,
  ): JournalChanges {
    const file = contents ?? NO_BYTES;
    const changes = new JournalChanges(copies);
    if (merged === null) return changes;
    let isIntact = hasLabel(file, merged.id);
    let previousBytes: number | null = null;
    for (let next = 1; next <= count; next += 1) {
      const { records, isCorrupt } = this.#recordsOf(file, { id: merged.id, generation: merged.generation + next });
      for (const record of records) changes.add(record);
      // A generation starts only after the last record of the previous one has been synced.
      const followsAll = previousBytes === null || (records[0]?.previousBytes ?? previousBytes) === previousBytes;
      isIntact &&= !isCorrupt && followsAll;
      previousBytes = records.reduce((sum, { bytes }) => sum + bytes, 0);
    }
    if (isIntact || (this.#isReadOnly && this.#hasChanged(contents))) return changes;
    changes.damage = `${this.#file.journalPath}, which holds the latest writes, is ${contents === null ? 'missing' : 'damaged'}`;
    return changes;
  }

  /** A journal that a running node is creating or appending to can look damaged, but not the same way twice. */
  #hasChanged(contents: Buffer | null): boolean {
    const current = this.load();
    return current === null || contents === null ? current !== contents : !current.equals(contents);
  }

  /** Creates a journal, and commits the open write transaction. There must be no journal yet. */
  async start(copies: readonly StoredCopy[]): Promise<StartedJournal> {
    const path = this.#file.journalPath;
    const id = randomInt(1, ID_MAX);
    await createFile(path, id);
    this.#inode = statSync(path).ino;
    await this.#database.query(`CREATE TABLE ${TABLE} (id integer NOT NULL, generation integer NOT NULL) STRICT`);
    await this.#database.query(`INSERT INTO ${TABLE} VALUES (?, 0)`, id);
    await this.#database.query(UPDATE_FORMAT);
    await this.#database.query('COMMIT');
    return { path, id, copies };
  }

  /**
   * Writes the records of a complete generation to the tables, and commits the open write transaction. Returns the
   * resulting copies.
   */
  async merge({ id, generation }: Generation, copies: readonly StoredCopy[]): Promise<StoredCopy[]> {
    const merged = await this.#lastMerged();
    if (merged?.id !== id || merged.generation !== generation - 1)
      throw new StoreError('transient', 'the database was restored or modified, and no longer matches its journal');
    const contents = this.load((descriptor) => this.#readGeneration(descriptor, generation));
    const changes = this.#decode(contents, copies, merged, 1);
    await this.#database.query(`UPDATE ${TABLE} SET generation = ?`, generation);
    await this.#commit(changes);
    return copies.map((copy) => changes.advance(copy));
  }

  /** Writes all remaining records to the tables, commits the open write transaction, and deletes the journal. */
  async end(copies: readonly StoredCopy[]): Promise<void> {
    const merged = await this.#lastMerged();
    if (merged !== null) {
      await this.#database.query(`DROP TABLE ${TABLE}`);
      await this.#database.query(UPDATE_FORMAT);
    }
    const contents = this.load();
    await this.#commit(this.#decode(contents, copies, merged, 2));
    const path = this.#file.journalPath;
    // Records that these tables know nothing of may belong to a database that was moved away.
    const isOrphaned = merged === null && contents?.subarray(0, RECORDS_BYTES).some((byte) => byte !== 0);
    if (isOrphaned) renameSync(path, `${path}.orphaned-${Date.now()}`);
    else rmSync(path, { force: true });
  }

  async #commit(changes: JournalChanges): Promise<void> {
    if (changes.damage !== null) throw new StoreError('damaged', changes.damage);
    const { marks } = changes;
    for (const [partition] of marks) {
      const chunks = changes.chunksOf(partition);
      if (chunks.length === 0 || (await this.#log.offer(partition, chunks))) continue;
      for (const net = new NetChanges(chunks); !net.isDone;) await this.#database.apply(net.next());
    }
    const rows = marks.map(([partition, mark]) => markRow(partition, mark));
    await this.#database.finish({ removals: [], puts: [] }, rows);
  }
}

/** Writes the file in full, so that appending a record later changes no metadata and needs no free space. */
async function createFile(path: string, id: number): Promise<void> {
  const descriptor = openSync(path, 'wx', 0o600);
  try {
    const zeros = new Uint8Array(FILL_BYTES);
    for (let at = 0; at < RECORDS_BYTES; at += FILL_BYTES) writeFileSync(descriptor, zeros);
    writeFileSync(descriptor, encodeLabel(id));
    fdatasyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
  await syncFolderOf(path);
}
