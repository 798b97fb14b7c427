/**
 * Handles LOAD requests, which import a chunk of NDJSON rows. A worker thread parses the chunk or, if none takes it,
 * the main thread parses it incrementally. The rows are then grouped by partition, and an in-process client writes each
 * batch with one PUTS request.
 *
 * To keep the latency of other requests low, the work in flight is limited (row-window.ts), and only a little is
 * started per event-loop turn. Work is counted in units of one put. Concurrent loads are served round-robin.
 *
 * Writing through a client means that routing, retries and outcomes are implemented only once.
 */

import { readU32 } from '../../base/bytes.ts';
import { FixedQueue } from '../../base/fixed-queue.ts';
import { isRecordOfHistory, type Policy } from '../../base/policies.ts';
import type { TimerHandle } from '../../base/ports.ts';
import { admitsAnother } from '../../base/shares.ts';
import { WireRowReader, WireRowWriter } from '../../base/wire-rows.ts';
import type { BatchLimits, RowBatch } from '../../bulk/row-batches.ts';
import { type Code, KeyvalError } from '../../errors.ts';
import { fullText } from '../../protocol/error-texts.ts';
import { LOAD_BYTES_MAX } from '../../protocol/limits.ts';
import { LOAD_FLAGS, LOAD_LINES, writeLoaded } from '../../protocol/load-codec.ts';
import { LODD } from '../../protocol/opcode.ts';
import { PUT_ROWS_BYTES_MAX } from '../../protocol/put-rows-codec.ts';
import { delay } from '../../waiting.ts';
import { forbiddenText } from '../access/user.ts';
import type { Connection } from '../connection/connection.ts';
import { lateness, malformedText, type Rejection, STOPPING } from '../connection/rejections.ts';
import { replyFail } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { Evictor } from '../eviction/evictor.ts';
import type { BulkWriter } from '../ports.ts';
import { Load } from './load.ts';
import { RowWindow } from './row-window.ts';

export const LOADS_PER_CONNECTION_MAX = 4;
export const LOADS_MAX = 32;
/** The maximum work that is started per event-loop turn, which takes about 100 microseconds. */
const UNITS_PER_TURN_MAX = 32;
/** The work that is started for one LOAD request before the next request is served. */
const CONSECUTIVE_UNITS_MAX = 8;
/**
 * The minimum work that is charged to the event-loop turn's budget for each LOAD request served, because serving it may
 * have involved parsing text.
 */
const MIN_UNITS_CHARGED = 8;
/** The number of rows in a batch that cost the nodes about as much as one put. */
const ROWS_PER_UNIT = 16;
/** The maximum number of rows in a batch, so that one batch does not delay other requests noticeably. */
const BATCH_ROWS_MAX = 256;
/**
 * The interval at which queued LOAD requests are checked for expired deadlines while the window of in-flight rows is
 * full.
 */
const DEADLINE_CHECK_MS = 50;
/** How long a stopping node waits for in-flight rows before it closes the in-process client. */
const STOP_MS = 500;
/**
 * How long a stopping node waits for the in-process client to close. LOAD requests that are still unfinished then fail.
 */
const CLOSE_MS = 1500;
/**
 * The maximum share of a LOAD request's timeout that is reserved for the reply, so that the client learns which rows
 * were written.
 */
const REPLY_MARGIN_MS_MAX = 500;

export class BulkRequests {
  readonly #context: NodeContext;
  readonly #evictor: Evictor | null;
  readonly #loads: Set<Load> = new Set();
  /** The round-robin queue of LOAD requests that have rows left to start. Each request appears at most once. */
  readonly #ready: FixedQueue<Load> = new FixedQueue();
  readonly #window: RowWindow = new RowWindow();
  #writer: Promise<BulkWriter> | null = null;
  #opened: BulkWriter | null = null;
  #inFlight = 0;
  #scheduled = false;
  #deadlineTimer: TimerHandle | null = null;
  #whenIdle: (() => void) | null = null;
  readonly #turn = (): void => this.#endOfTurn();

  constructor(context: NodeContext, evictor: Evictor | null = null) {
    this.#evictor = evictor;
    this.#context = context;
  }

  /** The memory in bytes held by the chunks of unfinished LOAD requests. */
  get bytes(): number {
    let bytes = 0;
    for (const load of this.#loads) bytes += load.bytes;
    return bytes;
  }

  /** Handles a LOAD request whose body is `bytes[start, end)`. */
  load(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    const rejection = this.#findRejection(from, bytes, start, end);
    if (rejection !== null) return replyFail(from, messageId, rejection[0], rejection[1]);
    const text = new Uint8Array(end - start - LOAD_LINES);
    text.set(bytes.subarray(start + LOAD_LINES, end));
    const { workers } = this.#context.ports;
    const isOffloaded = workers.shouldOffload('parseRows', text.length);
    if (!isOffloaded) workers.countInline();
    const untilMs = this.#context.touch() + timeForRows(readU32(bytes, start));
    const load = new Load(from, messageId, untilMs, text.length, isOffloaded ? new Uint8Array(0) : text);
    this.#loads.add(load);
    void this.#begin(load, isOffloaded ? text : null);
  }

  /** Returns the error with which a LOAD request must be rejected, or null if it is accepted. */
  #findRejection(from: Connection, bytes: Uint8Array, start: number, end: number): Rejection | null {
    if (end - start < LOAD_LINES || bytes[start + LOAD_FLAGS] !== 0) {
      return ['KV_BAD_REQUEST', malformedText('LOAD')];
    }
    const length = end - start - LOAD_LINES;
    if (length > LOAD_BYTES_MAX) {
      return ['KV_TOO_LARGE', `the chunk has ${length} bytes, but the limit is ${LOAD_BYTES_MAX}; send smaller chunks`];
    }
    const late = lateness(this.#context.stopping, bytes, start);
    if (late !== null) return late;
    const users = [...this.#loads].map(({ to }) => to.userId);
    if (!admitsAnother(this.#context.access, from.userId, users, LOADS_MAX))
      return ['KV_OVERLOADED', `this node already has ${users.length} loads in progress; retry later`];
    const own = [...this.#loads].filter(({ to }) => to === from).length;
    if (own >= LOADS_PER_CONNECTION_MAX)
      return ['KV_OVERLOADED', `this connection already has ${own} loads in progress; wait for one to finish`];
    // The chunk needs memory first as text and then as parsed rows, which are never larger than the text.
    if (!this.#context.memory.admit(length))
      return [
        this.#evictor?.onRejected(length) ?? 'KV_OUT_OF_MEMORY',
        this.#context.memory.isLimitedByArena
          ? `this node ${fullText('arena')}`
          : 'this node does not have enough free memory for the chunk',
      ];
    return null;
  }

  async #begin(load: Load, text: Uint8Array<ArrayBuffer> | null): Promise<void> {
    try {
      this.#writer ??= this.#open();
      if (text !== null) load.take(await this.#context.ports.workers.run('parseRows', text));
      await this.#writer;
    } catch (error) {
      const known = error instanceof KeyvalError ? error : new KeyvalError('KV_INTERNAL', String(error));
      return this.#reject(load, known.code, known.message);
    }
    if (!this.#loads.has(load)) return;
    load.waiting = true;
    this.#ready.push(load);
    this.#schedule();
  }

  /** Fails a LOAD request with an error reply instead of a per-row result. */
  #reject(load: Load, code: Code, message: string): void {
    if (!this.#loads.delete(load)) return;
    if (!load.to.closed) replyFail(load.to, load.messageId, code, message);
    this.#notifyIfIdle();
  }

  async #open(): Promise<BulkWriter> {
    try {
      this.#opened = await this.#context.ports.openBulkWriter();
      return this.#opened;
    } catch (error) {
      this.#writer = null; // The next LOAD request tries again.
      throw error;
    }
  }

  #schedule(): void {
    if (this.#scheduled || this.#ready.size === 0) return;
    const { timers } = this.#context.ports;
    if (this.#inFlight >= this.#window.size) {
      this.#deadlineTimer ??= timers.after(DEADLINE_CHECK_MS, () => this.#failExpired());
      return;
    }
    this.#scheduled = true;
    timers.atTurnEnd(this.#turn);
  }

  /**
   * Fails the remaining rows of queued LOAD requests whose deadline has passed, even though no new row can be started.
   */
  #failExpired(): void {
    this.#deadlineTimer = null;
    const nowMs = this.#context.touch();
    for (let left = this.#ready.size; left > 0; left -= 1) this.#startRows(this.#ready.shift() as Load, 0, nowMs);
    this.#schedule();
  }

  #endOfTurn(): void {
    this.#scheduled = false;
    const nowMs = this.#context.touch();
    let left = Math.min(UNITS_PER_TURN_MAX, this.#window.size - this.#inFlight);
    while (left > 0 && this.#ready.size > 0) {
      const load = this.#ready.shift() as Load;
      const started = this.#startRows(load, Math.min(left, CONSECUTIVE_UNITS_MAX), nowMs);
      // A load that is still collecting rows has used this turn to parse them.
      if (started === 0 && load.waiting) break;
      left -= Math.max(started, MIN_UNITS_CHARGED);
    }
    this.#schedule();
  }

  /**
   * Starts about `unitsMax` of work for a LOAD request, and requeues the request if it has more rows. Returns the work
   * started.
   */
  #startRows(load: Load, unitsMax: number, nowMs: number): number {
    const end = this.#stopReason(load, nowMs);
    if (end !== null) load.failRows(...end);
    const limits = this.#batchLimits;
    let started = 0;
    while (end === null && started < unitsMax) {
      const batch = load.next(limits);
      if (batch === null) break;
      const units = Math.ceil(batch.lines.length / ROWS_PER_UNIT);
      this.#write(load, writableRows(load, batch, this.#context.clusterMap?.policies), units, nowMs);
      started += units;
    }
    load.waiting = load.hasMore;
    if (load.waiting) this.#ready.push(load);
    else this.#replyIfDone(load);
    return started;
  }

  get #batchLimits(): BatchLimits {
    const { clusterMap, partitionCount } = this.#context;
    // Without a cluster map, the number of partitions is a guess, so rows cannot be grouped by partition.
    const rowsMax = clusterMap === null ? 1 : BATCH_ROWS_MAX;
    return { partitions: partitionCount, rowsMax, bytesMax: PUT_ROWS_BYTES_MAX };
  }

  /**
   * Returns the error that prevents further rows of the LOAD request from being started, or null if it may continue.
   */
  #stopReason(load: Load, nowMs: number): Rejection | null {
    if (this.#context.stopping) return STOPPING;
    return nowMs < load.untilMs ? null : ['KV_DEADLINE', 'the deadline passed before the row could be written'];
  }

  #write(load: Load, batch: RowBatch, units: number, nowMs: number): void {
    if (batch.lines.length === 0) return;
    const { actor } = load.to;
    if (actor && this.#context.audit.hasPrefixes)
      for (const row = new WireRowReader(batch.rows); row.next();)
        this.#context.audit.recordWrite(actor, 'import', row.bytes, row.keyStart, row.keyEnd);
    load.inFlight += 1;
    this.#inFlight += units;
    void this.#writeRows(load, batch, nowMs).then(() => this.#onWriteDone(load, units, nowMs));
  }

  /**
   * Writes a batch and records the outcome of each row. One ephemeral key rejects a whole batch (C20), so such a batch is
   * halved until only the rows of ephemeral keys fail. The halves are written one at a time, to stay within the window.
   */
  async #writeRows(load: Load, batch: RowBatch, nowMs: number): Promise<void> {
    const writer = this.#opened as BulkWriter;
    try {
      await send(writer, batch, load.untilMs - nowMs);
      return load.written(batch.lines.length);
    } catch (error) {
      if (batch.lines.length === 1 || codeOf(error) !== 'KV_FENCED') return failBatch(load, writer, batch, error);
    }
    for (const half of halvesOf(batch)) {
      const halfAtMs = this.#context.touch();
      const end = this.#stopReason(load, halfAtMs);
      if (end === null) await this.#writeRows(load, half, halfAtMs);
      else for (const line of half.lines) load.fail(line, ...end);
    }
  }

  #onWriteDone(load: Load, units: number, startedAtMs: number): void {
    const nowMs = this.#context.touch();
    for (let unit = 0; unit < units; unit += 1) this.#window.onRowDone(nowMs - startedAtMs, nowMs);
    load.inFlight -= 1;
    this.#inFlight -= units;
    this.#replyIfDone(load);
    this.#schedule();
  }

  /** Sends the result of a LOAD request if it has no queued or in-flight rows left. */
  #replyIfDone(load: Load): void {
    if (load.inFlight > 0 || load.waiting || !this.#loads.delete(load)) return;
    if (!load.to.closed) writeLoaded(load.to.frames, LODD, load.messageId, load.result);
    this.#notifyIfIdle();
  }

  #notifyIfIdle(): void {
    if (this.#loads.size === 0) this.#whenIdle?.();
  }

  closed(connection: Connection): void {
    for (const load of this.#loads) if (load.to === connection) load.abandon();
  }

  /** Stops starting rows, waits briefly for those in flight, and replies to all unfinished LOAD requests. */
  async stop(): Promise<void> {
    const writer = this.#writer;
    if (writer === null) return;
    const idle = new Promise<void>((resolve) => {
      this.#whenIdle = resolve;
      this.#notifyIfIdle();
    });
    await Promise.race([idle, delay(this.#context.ports.timers, STOP_MS)]);
    if (this.#opened === null) this.#rejectAll(...STOPPING);
    const closed = writer.then((opened) => opened.close()).catch(() => undefined);
    await Promise.race([Promise.all([idle, closed]), delay(this.#context.ports.timers, CLOSE_MS)]);
    this.#failExpired();
    this.#rejectAll('KV_AMBIGUOUS', 'this node stopped before the load finished; some of its rows may be stored');
  }

  #rejectAll(code: Code, message: string): void {
    for (const load of [...this.#loads]) this.#reject(load, code, message);
  }
}

/**
 * Fails the rows of a batch that the request's user may not write, leaves out the records of keys that have a history
 * (Q15), and returns the other rows.
 */
function writableRows(load: Load, batch: RowBatch, policies: readonly Policy[] = []): RowBatch {
  const { user } = load.to;
  if (!user && policies.every(({ history }) => history === undefined)) return batch;
  const allowed = new WireRowWriter(batch.rows.length);
  const lines: number[] = [];
  const row = new WireRowReader(batch.rows);
  for (const line of batch.lines) {
    row.next();
    if (user && !user.may('write', row.bytes, row.keyStart, row.keyEnd))
      load.fail(line, 'KV_FORBIDDEN', forbiddenText(user, 'write', row.key));
    else if (isRecordOfHistory(policies, row)) load.leftOut += 1;
    else {
      allowed.append(row.bytes, row.keyStart, row.keyEnd, row.valueEnd, row.ttlMs);
      lines.push(line);
    }
  }
  return { ...batch, rows: allowed.take(), lines };
}

function halvesOf(batch: RowBatch): RowBatch[] {
  const { rows, lines } = batch;
  const count = lines.length >>> 1;
  const row = new WireRowReader(rows);
  for (let left = count; left > 0; left -= 1) row.next();
  return [
    { ...batch, rows: rows.subarray(0, row.valueEnd), lines: lines.slice(0, count) },
    { ...batch, rows: rows.subarray(row.valueEnd), lines: lines.slice(count) },
  ];
}

/** Writes a batch. A single row is sent as a put, which has no size limit. */
function send(writer: BulkWriter, { rows, lines }: RowBatch, timeoutMs: number): Promise<unknown> {
  if (lines.length > 1) return writer.putRows(rows, timeoutMs);
  const row = new WireRowReader(rows);
  row.next();
  return writer.put(row.key, row.value, row.ttlMs, timeoutMs);
}

function failBatch(load: Load, writer: BulkWriter, { rows, lines }: RowBatch, error: unknown): void {
  const message = error instanceof Error ? error.message : String(error);
  const lacksKey = lines.length > 1 && error instanceof KeyvalError;
  const row = new WireRowReader(rows);
  for (const line of lines) {
    row.next();
    load.fail(line, codeOf(error), lacksKey ? writer.messageFor(error, row.key) : message);
  }
}

/**
 * Returns how much of a LOAD request's timeout may be spent on writing rows. The rest is reserved so that the reply
 * arrives in time.
 */
function timeForRows(timeLeftMs: number): number {
  return timeLeftMs - Math.min(REPLY_MARGIN_MS_MAX, timeLeftMs / 8);
}

/**
 * Returns the error code to report for a failed row. KV_CLOSED means that this node is stopping and has closed its
 * in-process client, so it becomes KV_STOPPING, which tells the caller to retry on another node.
 */
function codeOf(error: unknown): Code {
  if (!(error instanceof KeyvalError)) return 'KV_INTERNAL';
  return error.code === 'KV_CLOSED' ? 'KV_STOPPING' : error.code;
}
