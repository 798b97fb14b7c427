/**
 * Serves partition exports (XPRT requests, XPRD replies). An export is a snapshot of one partition, which a client
 * reads page by page, as NDJSON or as packed rows. Pages are packed on the main thread, and large ones are converted to
 * text and hashed by a worker thread. The last page carries a checksum of all pages. An export that the client stops
 * reading is discarded.
 */

import { createHash, type Hash } from 'node:crypto';
import { copyBytes } from '../../base/bytes.ts';
import type { TimerHandle } from '../../base/ports.ts';
import { admitsAnother } from '../../base/shares.ts';
import { WireRowWriter } from '../../base/wire-rows.ts';
import { type Code, KeyvalError } from '../../errors.ts';
import { KeyRange } from '../../keyspace/key-range.ts';
import { type EntrySink, SnapshotState, TableSnapshot } from '../../keyspace/table-snapshot.ts';
import { sendFragments } from '../../protocol/chunks.ts';
import * as codec from '../../protocol/export-codec.ts';
import {
  EXPORT_FRAME_TEXT_BYTES_MAX,
  EXPORT_IDLE_MS,
  EXPORT_PAGE_BYTES_MAX,
  EXPORT_TEXT_BYTES_MAX,
  EXPORTS_MAX,
} from '../../protocol/limits.ts';
import { XPRD } from '../../protocol/opcode.ts';
import type { Connection } from '../connection/connection.ts';
import { unitsOfBulk, unitsOfSlots } from '../connection/fair-share.ts';
import { replyFail } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { BulkWork } from './bulk-work.ts';

/** The space for the row that crosses the page limit. A larger row makes the buffer grow. */
const LAST_ROW_BYTES = 4096;
/** A page ends at this size, so that the frame of a packed page usually fits the buffer that a client reuses. */
const FULL_BYTES: number = EXPORT_PAGE_BYTES_MAX - LAST_ROW_BYTES;

interface Export {
  readonly number: number;
  readonly connection: Connection;
  readonly partition: PartitionPrimary;
  readonly snapshot: TableSnapshot;
  readonly sink: PageSink;
  /** The running checksum of the export: a SHA-256 over the SHA-256 of each page's text. */
  readonly check: Hash;
  usedAtMs: number;
  /** The memory in bytes held by the page that is being encoded or sent. */
  busyBytes: number;
  busy: boolean;
  /** A page request that is waiting for memory, or null. */
  waiting: { readonly messageId: number; readonly rowsMax: number } | null;
}

/** The memory of a page that is being encoded, as a multiple of its rows: the rows, their text and a copy for hashing. */
const ENCODING_FACTOR = 4;
const NO_TEXT = new Uint8Array(0);
const NO_CHECK = new Uint8Array(codec.CHECK_BYTES);

export class Exports {
  readonly #context: NodeContext;
  readonly #work: BulkWork;
  readonly #open: Map<number, Export> = new Map();
  /**
   * The most recently assigned export ID. It starts at a random value, so that an ID from another node is unlikely to
   * match an export here after a partition has moved.
   */
  #lastNumber: number;
  #timer: TimerHandle | null = null;

  constructor(context: NodeContext, work: BulkWork) {
    this.#context = context;
    this.#work = work;
    this.#lastNumber = context.random.u32();
  }

  /**
   * The memory in bytes held by export pages in flight. Old values retained for snapshots are counted by their key
   * tables.
   */
  get bytes(): number {
    let bytes = 0;
    for (const one of this.#open.values()) bytes += one.busyBytes;
    return bytes;
  }

  /**
   * Starts an export of the partition's keys that begin with `prefix`, and sends its first page. The partition must be
   * serving.
   */
  begin(
    partition: PartitionPrimary,
    to: Connection,
    messageId: number,
    rowsMax: number,
    prefix: Uint8Array,
    isPacked: boolean,
  ): void {
    const users = [...this.#open.values()].map(({ connection }) => connection.userId);
    if (!admitsAnother(this.#context.access, to.userId, users, EXPORTS_MAX)) {
      return replyFail(
        to,
        messageId,
        'KV_OVERLOADED',
        `this node already has ${this.#open.size} exports in progress; retry later`,
      );
    }
    const gate = partition.replica.gate?.isUnsettled ? partition.replica.gate : null;
    if (gate?.rejectIfStalled(to, messageId)) return;
    const { state } = partition;
    const { memory } = this.#context;
    const reserve = (bytes: number): boolean => !memory.budget?.isExhausted && memory.reserveForCopy(bytes);
    // Rows in key order are also cheaper to import or restore, for both the ordered index and the durable store.
    const range = new KeyRange().setPrefix(prefix, 0, prefix.length);
    this.#lastNumber = (this.#lastNumber + 1) >>> 0 || 1;
    const one: Export = {
      number: this.#lastNumber,
      connection: to,
      partition,
      snapshot: new TableSnapshot(
        state.keys,
        state.appliedEpoch,
        state.appliedOperation,
        reserve,
        range,
      ).withoutEphemeral(),
      sink: new PageSink(partition.logTimeMs(), isPacked),
      check: createHash('sha256'),
      usedAtMs: this.#context.nowMs,
      busyBytes: 0,
      busy: false,
      waiting: null,
    };
    this.#open.set(one.number, one);
    this.#timer ??= this.#context.ports.timers.after(EXPORT_IDLE_MS / 4, () => this.#dropIdle());
    if (gate === null) this.#startPage(one, messageId, rowsMax);
    // Wait for the store (S11).
    else gate.deferRead(to, messageId, () => this.next(partition.id, one.number, to, messageId, rowsMax, 0));
  }

  /**
   * Sends the next page of the export with the ID `number`. If `flags` is set, closes the export or keeps it alive
   * instead.
   */
  next(partition: number, number: number, to: Connection, messageId: number, rowsMax: number, flags: number): void {
    const one = this.#open.get(number);
    if (one === undefined || one.connection !== to || one.partition.id !== partition) {
      return replyFail(to, messageId, 'KV_NOT_FOUND', `export ${number} no longer exists; start the export again`);
    }
    if (one.busy || one.waiting !== null)
      return replyFail(to, messageId, 'KV_BAD_REQUEST', 'the previous page of this export is still in flight');
    if (flags === codec.ExportFlag.close) {
      this.#drop(one);
      return writePage(one, messageId, NO_TEXT, 0, NO_CHECK, true);
    }
    one.usedAtMs = this.#context.nowMs;
    if (flags === codec.ExportFlag.keep) return writePage(one, messageId, NO_TEXT, 0, NO_CHECK, false);
    this.#startPage(one, messageId, rowsMax);
  }

  closed(connection: Connection): void {
    for (const one of [...this.#open.values()]) if (one.connection === connection) this.#drop(one);
  }

  #drop(one: Export): void {
    one.snapshot.close();
    this.#open.delete(one.number);
    one.waiting = null;
    this.#resume();
    if (this.#open.size > 0) return;
    this.#timer?.cancel();
    this.#timer = null;
  }

  #dropIdle(): void {
    const { nowMs, ports } = this.#context;
    for (const one of [...this.#open.values()]) {
      if (one.busy || nowMs - one.usedAtMs <= EXPORT_IDLE_MS) continue;
      if (one.waiting === null) this.#drop(one);
      else this.#abort(one, one.waiting.messageId, SnapshotState.noRoom);
    }
    this.#timer = this.#open.size === 0 ? null : ports.timers.after(EXPORT_IDLE_MS / 4, () => this.#dropIdle());
  }

  /**
   * Returns true if a new page must wait because the memory for copies or of the process is exhausted and a large page
   * is in flight. A page holds at least one row of any size, so it is delayed rather than rejected (H9).
   */
  #mustWait(): boolean {
    const { memory } = this.#context;
    if (memory.hasMemoryForCopy(0) && !memory.budget?.isUrgent) return false;
    for (const { busyBytes } of this.#open.values()) if (busyBytes > EXPORT_FRAME_TEXT_BYTES_MAX) return true;
    return false;
  }

  /** Starts the pages that had to wait, the longest-waiting first. */
  #resume(): void {
    const all = [...this.#open.values()].filter(({ waiting }) => waiting !== null);
    for (const one of all.sort((a, b) => a.usedAtMs - b.usedAtMs)) {
      const { waiting } = one;
      one.waiting = null;
      if (waiting !== null) this.#startPage(one, waiting.messageId, waiting.rowsMax);
    }
  }

  #startPage(one: Export, messageId: number, rowsMax: number): void {
    if (this.#mustWait()) {
      one.waiting = { messageId, rowsMax };
      return;
    }
    const { sink, snapshot, connection } = one;
    sink.rowsMax = rowsMax;
    const state = snapshot.page(sink);
    connection.units += unitsOfSlots(snapshot.visits);
    if (state !== SnapshotState.open && state !== SnapshotState.done) return this.#abort(one, messageId, state);
    const { count } = sink;
    const rows = sink.take();
    one.busyBytes = sink.isPacked ? rows.length : rows.length * ENCODING_FACTOR;
    const last = state === SnapshotState.done;
    if (rows.length > EXPORT_FRAME_TEXT_BYTES_MAX) this.#context.memory.remeasure();
    connection.units += unitsOfBulk(rows.length);
    const text = sink.isPacked ? rows : this.#work.encodeRows(rows);
    if (text instanceof Uint8Array) return this.#send(one, messageId, text, count, last);
    one.busy = true;
    text.then(
      (bytes) => this.#send(one, messageId, bytes, count, last),
      (error: unknown) => this.#onError(one, messageId, error),
    );
  }

  #send(one: Export, messageId: number, text: Uint8Array, count: number, last: boolean): void {
    one.busyBytes = text.length;
    if (text.length > EXPORT_TEXT_BYTES_MAX) {
      return this.#onError(
        one,
        messageId,
        new KeyvalError('KV_TOO_LARGE', `a line of ${text.length} bytes exceeds the size limit`),
      );
    }
    const digest = this.#work.sha256(text);
    if (digest instanceof Uint8Array) return this.#reply(one, messageId, text, count, last, digest);
    one.busy = true;
    digest.then(
      (bytes) => this.#reply(one, messageId, text, count, last, bytes),
      (error: unknown) => this.#onError(one, messageId, error),
    );
  }

  #reply(one: Export, messageId: number, text: Uint8Array, count: number, last: boolean, digest: Uint8Array): void {
    one.busy = false;
    one.usedAtMs = this.#context.nowMs;
    one.check.update(digest);
    const check = last ? new Uint8Array(one.check.digest()) : NO_CHECK;
    if (last) this.#drop(one);
    const { connection } = one;
    if (connection.closed) return;
    writePage(one, messageId, text, count, check, last);
    if (text.length <= EXPORT_FRAME_TEXT_BYTES_MAX) {
      one.busyBytes = 0;
      return this.#resume();
    }
    one.busy = true;
    const sent = (): void => {
      one.busy = false;
      one.busyBytes = 0;
      one.usedAtMs = this.#context.nowMs;
      this.#resume();
    };
    sendFragments(connection.queue, messageId, text).then(sent, () => connection.destroy());
  }

  /** Aborts an export whose snapshot was invalidated or that ran out of memory, and sends the error to the client. */
  #abort(one: Export, messageId: number, state: number): void {
    this.#drop(one);
    const [code, text] = reasons[state] ?? (['KV_NOT_FOUND', 'its snapshot no longer exists'] as const);
    replyFail(one.connection, messageId, code, `partition ${one.partition.id}: the export was aborted: ${text}`);
  }

  #onError(one: Export, messageId: number, error: unknown): void {
    this.#drop(one);
    const known = error instanceof KeyvalError ? error : null;
    const text = error instanceof Error ? error.message : String(error);
    replyFail(one.connection, messageId, known?.code ?? 'KV_INTERNAL', `the export was aborted: ${text}`);
  }
}

const reasons: Readonly<Record<number, readonly [Code, string]>> = {
  [SnapshotState.noRoom]: ['KV_OUT_OF_MEMORY', 'not enough memory to retain its snapshot while writes continue'],
  [SnapshotState.cleared]: ['KV_NOT_FOUND', 'the partition was emptied'],
};

function writePage(
  { connection, partition, snapshot, number }: Export,
  messageId: number,
  text: Uint8Array,
  count: number,
  check: Uint8Array,
  last: boolean,
): void {
  if (connection.closed) return;
  const { frames } = connection;
  const fitsOneFrame = text.length <= EXPORT_FRAME_TEXT_BYTES_MAX;
  frames.begin(XPRD, messageId);
  frames.u8((last ? codec.ExportedFlag.last : 0) | (fitsOneFrame ? 0 : codec.ExportedFlag.fragmented));
  frames.u32(snapshot.epoch);
  frames.u32(snapshot.operation);
  frames.u16(partition.id);
  frames.u32(number);
  frames.u32(text.length);
  frames.u32(count);
  frames.bytes(check, 0, codec.CHECK_BYTES);
  if (fitsOneFrame) frames.bytes(text, 0, text.length);
  frames.end();
}

/** Collects the rows of one export page. It skips keys that had expired when the snapshot was taken. */
class PageSink implements EntrySink {
  /** True if the client receives pages as they are (base/wire-rows.ts), and false if it receives them as NDJSON. */
  readonly isPacked: boolean;
  rowsMax: number = Number.POSITIVE_INFINITY;
  readonly #openedMs: number;
  #rows: WireRowWriter | null = null;
  /** The initial size of the next page's buffer. It follows the previous page, so that full pages are not copied. */
  #capacityBytes: number = LAST_ROW_BYTES;

  constructor(openedMs: number, isPacked: boolean) {
    this.#openedMs = openedMs;
    this.isPacked = isPacked;
  }

  /** The number of rows in the current page. */
  get count(): number {
    return this.#rows?.rows ?? 0;
  }

  /** Returns the current page, which the caller then owns, and starts the next one. */
  take(): Uint8Array<ArrayBuffer> {
    const page = this.#rows?.take() ?? new Uint8Array(0);
    this.#rows = null;
    this.#capacityBytes = Math.min(page.length, FULL_BYTES) + LAST_ROW_BYTES;
    return page;
  }

  entry(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    epoch: number,
    operation: number,
    deadlineMs: number,
  ): boolean {
    const ttlMs = deadlineMs === 0 ? 0 : deadlineMs - this.#openedMs;
    if (ttlMs < 0 || (ttlMs === 0 && deadlineMs !== 0)) return true;
    this.#rows ??= new WireRowWriter(this.#capacityBytes);
    const rows = this.#rows;
    const at = rows.begin(keyEnd - keyStart, valueEnd - valueStart, ttlMs, epoch, operation);
    copyBytes(key, keyStart, keyEnd, rows.bytes, at);
    copyBytes(value, valueStart, valueEnd, rows.bytes, at + keyEnd - keyStart);
    return rows.length < FULL_BYTES && rows.rows < this.rowsMax;
  }
}
