/**
 * Implements the operations of the durable store as SQL transactions, for both SQLite and PostgreSQL. It runs in the
 * store's worker thread.
 */

import * as v from 'valibot';
import { pushAll } from '../../base/arrays.ts';
import { type Revision, revisionText } from '../../base/revision.ts';
import {
  type BatchPart,
  type BatchResult,
  type Claim,
  type ErasureProgress,
  type Page,
  type ReadResult,
  type Rescue,
  type Roster,
  type StoredCopy,
  StoreError,
  type StoreIdentity,
  type Watermark,
} from '../../durable/store-port.ts';
import { BatchWrite, deleteRows } from './batch-write.ts';
import type { ChangeLog } from './change-log.ts';
import { CopyScan, type TakePage } from './copy-scan.ts';
import type { Database } from './database.ts';
import type { JournalFile } from './journal-file.ts';
import type { MergeProgress, StoreContents, StoreSettings } from './messages.ts';
import { checkFormat, isOwnedBy, takeOwnership } from './ownership.ts';
import { rescue } from './rescue.ts';
import type { Sqlite } from './sqlite.ts';
import { copyOf, type Owner, ownerOf, SELECT_COPIES, SELECT_OWNER } from './tables.ts';

/**
 * The maximum number of retries when opening the store. If several nodes create the tables concurrently, one succeeds
 * and the others retry.
 */
const OPEN_RETRIES_MAX = 5;

const CLAIM = `INSERT INTO keyval_partitions (partition, writer_epoch, writer)
  SELECT partition, epoch, ?::text FROM unnest(?::bigint[], ?::bigint[]) AS claims (partition, epoch)
  ON CONFLICT (partition) DO UPDATE SET writer_epoch = excluded.writer_epoch, writer = excluded.writer
  WHERE keyval_partitions.writer_epoch < excluded.writer_epoch`;

/** The SQLite table that lists the members that hold a cluster's data (S29). */
const ROSTERS = 'keyval_rosters';
const CREATE_ROSTERS = `CREATE TABLE IF NOT EXISTS ${ROSTERS} (cluster text NOT NULL, roster text NOT NULL, PRIMARY KEY (cluster)) STRICT`;

/** The SQLite table that names the last completed erasure (S41). */
const ERASURE = 'keyval_erasure';

const id = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const rosterJson = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ mapVersion: id, node: id, members: v.array(v.object({ id, address: v.string() })) }),
);

interface Scanned {
  readonly rows: number;
  readonly damage: string | null;
}

/** A database, and the journal and change log that only SQLite has. Reads include the rows of both. */
export interface StoreParts {
  readonly database: Database;
  /** The caller must empty the journal before a write. */
  readonly journal: JournalFile | null;
  readonly log: ChangeLog | null;
}

export class SqlStore {
  readonly #database: Database;
  readonly #journal: JournalFile | null;
  readonly #log: ChangeLog | null;
  readonly #settings: StoreSettings;
  #user: StoreIdentity | null;
  /** True if the tables and their owner have been verified and no call has failed since. */
  #isChecked = false;

  /** @param user The identity with which a previous worker thread opened the store, or null. */
  constructor({ database, journal, log }: StoreParts, settings: StoreSettings, user: StoreIdentity | null) {
    this.#database = database;
    this.#journal = journal;
    this.#log = log;
    this.#settings = settings;
    this.#user = user;
  }

  get user(): StoreIdentity {
    if (this.#user === null) throw new StoreError('transient', 'the store is not open yet');
    return this.#user;
  }

  /** Opens the store for this node, and returns its format. */
  async open(user: StoreIdentity): Promise<number> {
    const database = this.#database;
    this.#isChecked = false;
    for (let races = 0; ; races += 1) {
      try {
        await database.begin('write');
        await takeOwnership(database, user, this.#settings.adopt);
        const { format } = (await this.#owner()) as Owner;
        await database.query('COMMIT');
        this.#user = { ...user, hasUsedStore: true };
        this.#isChecked = true;
        return format;
      } catch (cause) {
        const error = database.failed(cause);
        if (races === OPEN_RETRIES_MAX || !database.isRace(cause)) throw error;
      }
    }
  }

  /**
   * Runs `work`, and verifies the store again first if the previous call failed. Once the store has been opened, a
   * fatal (`unfit`) error is downgraded to a transient one: the node must keep running, because its memory may hold the
   * only remaining copy of the keys.
   */
  async #call<T>(work: (database: Database) => Promise<T>): Promise<T> {
    try {
      if (!this.#isChecked && !this.#settings.isReadOnly) await this.open(this.user);
      return await work(this.#database);
    } catch (cause) {
      this.#isChecked = false;
      this.#log?.onFailure();
      const error = this.#database.failed(cause);
      throw error.category === 'unfit' && this.#user !== null ? new StoreError('transient', error.message) : error;
    }
  }

  #checkOwner(owner: Owner | null): void {
    if (this.#settings.isReadOnly || isOwnedBy(owner, this.user)) return;
    const ownerName = owner === null ? 'no cluster' : `cluster ${owner.cluster}`;
    throw new StoreError('transient', `the store was restored or taken over, and now belongs to ${ownerName}`);
  }

  async #owner(): Promise<Owner | null> {
    return ownerOf((await this.#database.query(SELECT_OWNER))[0]);
  }

  async #copies(): Promise<StoredCopy[]> {
    return (await this.#database.query(`${SELECT_COPIES} ORDER BY partition`)).map(copyOf);
  }

  /** Returns the copies as they are with the records in `journal`, the result of `JournalFile.load`. */
  async #latestCopies(journal: Buffer | null): Promise<StoredCopy[]> {
    const copies = await this.#copies();
    const changes = await this.#journal?.changes(journal, copies);
    return copies.map((copy) => changes?.advance(copy) ?? copy);
  }

  /** Starts a write transaction, and passes the copies in the tables to `work`, which must commit it. */
  transact<T>(work: (copies: StoredCopy[]) => Promise<T>, deferMs?: number): Promise<T> {
    return this.#call(async () => {
      await this.#lock([], deferMs);
      return work(await this.#copies());
    });
  }

  /** Merges a slice of the change log. If `deferMs` is 0, the entire log is due. */
  async mergeLog(deferMs: number, isPaused = false): Promise<MergeProgress> {
    if (!this.#log?.mayExist) return 'done';
    return this.#call(async () => {
      await this.#lock([], deferMs);
      return (this.#log as ChangeLog).mergeSlice(isPaused);
    });
  }

  contents(): Promise<StoreContents> {
    return this.#call(async (database) => {
      await database.begin('read');
      const journal = this.#journal?.load() ?? null;
      const isStore = (await database.tables()).includes('keyval_store');
      if (isStore) await checkFormat(database);
      const owner = isStore ? await this.#owner() : null;
      if (owner === null) throw new StoreError('unfit', 'the database contains no keyval store');
      const copies = await this.#latestCopies(journal);
      await database.query('COMMIT');
      return { cluster: owner.cluster, partitions: owner.partitions, copies };
    });
  }

  /**
   * Claims partitions for this node and returns the metadata of all stored copies. ON CONFLICT locks each row even if
   * the claim changes nothing, so this also waits for an earlier batch whose outcome is unknown (S7).
   */
  claim(claims: readonly Claim[], verifiesLog = false): Promise<StoredCopy[]> {
    return this.#call(async (database) => {
      const sorted = claims.toSorted((one, other) => one.partition - other.partition);
      const list = (field: keyof Claim): string => `{${sorted.map((claim) => claim[field]).join()}}`;
      await database.begin(claims.length > 0 ? 'write' : 'read');
      if (claims.length > 0) await database.query(CLAIM, this.user.incarnation, list('partition'), list('epoch'));
      this.#checkOwner(await this.#owner());
      const copies = await this.#latestCopies(this.#journal?.load() ?? null);
      if (verifiesLog) await this.#log?.verify();
      await database.query('COMMIT');
      return copies.map((copy) => (this.#log?.damaged.has(copy.partition) ? { ...copy, isDamaged: true } : copy));
    });
  }

  write(parts: readonly BatchPart[], next: () => Promise<Page | null>, deferMs: number): Promise<BatchResult> {
    return this.#call(async (database) => {
      const partitions = parts.map(({ partition }) => partition);
      const copies = (await this.#advance(parts)) ? null : await this.#lock(partitions, deferMs);
      const isAccepted = (part: BatchPart): boolean => !copies || this.#accepts(part, copies.get(part.partition));
      const accepted = parts.some((part) => part.isRequired && !isAccepted(part)) ? [] : parts.filter(isAccepted);
      const rescued: Rescue[] = [];
      for (const { partition, isWhole, rescueAbove } of accepted) {
        if (isWhole) pushAll(rescued, await this.#rescue(copies?.get(partition), rescueAbove));
      }
      const write = new BatchWrite(database, this.#log, accepted);
      if (accepted.length > 0 && (await write.run(next))) {
        return {
          leftOut: parts.flatMap((part) => (isAccepted(part) ? [] : part.partition)),
          refused: write.refused,
          rescued,
        };
      }
      await database.query('ROLLBACK');
      return { leftOut: partitions, refused: [], rescued: [] };
    });
  }

  /** Returns true if the database has started the batch's transaction and accepts all parts. */
  async #advance(parts: readonly BatchPart[]): Promise<boolean> {
    if (parts.some(({ isWhole }) => isWhole)) return false;
    const foundOwner = await this.#database.beginAdvancing?.(parts, this.user.incarnation);
    if (foundOwner) this.#checkOwner(foundOwner);
    return Boolean(foundOwner);
  }

  async #lock(partitions: readonly number[], deferMs?: number): Promise<Map<number, StoredCopy>> {
    const { owner, copies } = await this.#database.beginWith(partitions);
    this.#checkOwner(owner);
    await this.#log?.onBegin(this.user.partitions, deferMs);
    return new Map(copies.map((copy) => [copy.partition, copy]));
  }

  /**
   * Returns true if the stored copy is at the revision that the batch expects and, in a shared store, is claimed by
   * this node in the batch's epoch (S6).
   */
  #accepts({ from, writerEpoch }: BatchPart, copy: StoredCopy | undefined): boolean {
    if (revisionText(copy?.mark ?? null) !== revisionText(from)) return false;
    return (
      this.#database.kind === 'local' || (copy?.writerEpoch === writerEpoch && copy.writer === this.user.incarnation)
    );
  }

  #rescue(copy: StoredCopy | undefined, above: Revision | null): Promise<Rescue[]> {
    return rescue(
      (partition, take) => this.#scan(partition, [], take),
      copy,
      above,
      this.user.partitions,
      this.#settings,
    );
  }

  /**
   * Passes a copy's intact rows to `take`: those of the tables, with the changes of the log and then of `journaled`.
   * Returns their number, and any damage that it has found.
   */
  async #scan(partition: number, journaled: readonly Uint8Array[], take: TakePage): Promise<Scanned> {
    const logged = await this.#log?.read(partition, journaled);
    const scan = new CopyScan(this.#database, partition);
    let growth = 0;
    if (logged === undefined) await scan.run(take);
    else growth = await logged.changes.overlay((sink) => scan.run(sink), take);
    const [rows, { damaged }] = [scan.intact + growth, scan];
    const damage = damaged > 0 ? `the checksum is wrong in ${damaged} of ${rows + damaged} rows` : null;
    return { rows, damage: logged?.damage ?? damage };
  }

  read(partition: number, take: (rows: Uint8Array) => Promise<void>): Promise<ReadResult> {
    return this.#call(async (database) => {
      await database.begin('read');
      const journal = this.#journal?.loadCached() ?? null;
      this.#checkOwner(await this.#owner());
      const copies = (await database.query(`${SELECT_COPIES} WHERE partition = ?`, partition)).map(copyOf);
      const changes = await this.#journal?.changes(journal, copies);
      const mark = copies.map((copy) => changes?.advance(copy) ?? copy)[0]?.mark ?? null;
      try {
        const damage = mark && damageOf(await this.#scan(partition, changes?.chunksOf(partition) ?? [], take), mark);
        await database.query('COMMIT');
        return { mark, damage: mark && (changes?.damage ?? damage) };
      } catch (cause) {
        const error = database.failed(cause);
        if (error.category !== 'damaged') throw error;
        return { mark, damage: error.message };
      }
    });
  }

  /** Returns the stored rosters, leaving out malformed rows. */
  readRosters(): Promise<Roster[]> {
    return this.#call(async (database) => {
      await database.begin('read');
      const hasTable = (await database.tables()).includes(ROSTERS);
      const rows = hasTable ? await database.query(`SELECT cluster, roster FROM ${ROSTERS} ORDER BY cluster`) : [];
      await database.query('COMMIT');
      return rows.flatMap(([cluster, json]) => {
        const parsed = v.safeParse(rosterJson, json);
        return parsed.success ? [{ cluster: cluster as string, ...parsed.output }] : [];
      });
    });
  }

  /** Replaces the stored rosters, and creates their table if it is missing. */
  writeRosters(rosters: readonly Roster[]): Promise<void> {
    return this.#call(async (database) => {
      await this.#lock([]);
      await database.query(CREATE_ROSTERS);
      await database.query(`DELETE FROM ${ROSTERS}`);
      for (const { cluster, ...roster } of rosters)
        await database.query(`INSERT INTO ${ROSTERS} (cluster, roster) VALUES (?, ?)`, cluster, JSON.stringify(roster));
      await database.query('COMMIT');
    });
  }

  isErased(erasure: string): Promise<boolean> {
    return this.#call(async (database) => {
      await database.begin('read');
      const hasTable = (await database.tables()).includes(ERASURE);
      const rows = hasTable ? await database.query(`SELECT 1 FROM ${ERASURE} WHERE id = ?`, erasure) : [];
      await database.query('COMMIT');
      return rows.length > 0;
    });
  }

  /** Does one step of an erasure in a SQLite store. It drains the change log, scrubs the file, and records `erasure`. */
  async erase(erasure: string): Promise<ErasureProgress> {
    const [sqlite, log] = [this.#database as Sqlite, this.#log as ChangeLog];
    if (!sqlite.isScrubbing(erasure)) {
      log.isDraining = true;
      const progress = await this.mergeLog(0);
      if (progress !== 'done') return progress === 'more' ? progress : 'blocked';
      log.isDraining = false;
    }
    return this.#call(async () => {
      const progress = await sqlite.scrub(erasure, this.#settings.limits.sliceMs);
      if (progress !== 'done') return progress;
      await this.#lock([]);
      await sqlite.query(`CREATE TABLE IF NOT EXISTS ${ERASURE} (id text NOT NULL) STRICT`);
      await sqlite.query(`REPLACE INTO ${ERASURE} (rowid, id) VALUES (1, ?)`, erasure);
      await sqlite.query('COMMIT');
      return progress;
    });
  }

  drop(partition: number, rescueAbove: Revision | null): Promise<Rescue[]> {
    return this.#call(async (database) => {
      const rescued = await this.#rescue((await this.#lock([partition])).get(partition), rescueAbove);
      await this.#log?.discard(partition);
      await deleteRows(database, partition);
      await database.query('DELETE FROM keyval_partitions WHERE partition = ?', partition);
      await database.query('COMMIT');
      return rescued;
    });
  }
}

function damageOf({ rows, damage }: Scanned, { keys, refused }: Watermark): string | null {
  return damage ?? (rows === keys - refused ? null : `expected ${keys - refused} stored rows, found ${rows}`);
}
