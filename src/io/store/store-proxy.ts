/**
 * Implements `StorePort` on the main thread by forwarding each call to the worker thread that runs the database driver.
 */

import { rm } from 'node:fs/promises';
import { Worker } from 'node:worker_threads';
import type { Revision } from '../../base/revision.ts';
import {
  type Batch,
  type BatchResult,
  type Claim,
  type HeartbeatRow,
  type Page,
  type ReadResult,
  type Rescue,
  type Roster,
  type StoredCopy,
  StoreError,
  type StoreIdentity,
  type StoreKind,
  type StorePort,
} from '../../durable/store-port.ts';
import { storeName } from '../../durable/store-url.ts';
import { describeFileError } from '../fs/file-errors.ts';
import { isolatedWorkerOptions, workerFileUrl } from '../threads/threads.ts';
import {
  ALIVE_MS,
  type Call,
  type Flow,
  type FromThread,
  type StoreContents,
  type StoreSettings,
  type StoreWorkerData,
  type ToThread,
  transferOf,
  type WarningHandler,
  WINDOW_BYTES,
} from './messages.ts';
import { FILE_SUFFIXES } from './sqlite-file.ts';
import { WriteMeter } from './write-meter.ts';

/**
 * The maximum number of pages that are encoded per acknowledged page. The limit lets the main thread serve requests
 * while the flow-control window fills.
 */
const PAGES_PER_ACK = 2;
/**
 * The size below which a page is sparse, because it comes from a walk that skips most keys. A sparse page hardly counts
 * against the window, so a single turn could walk the entire table. To prevent that, only one page follows it, in a
 * later turn.
 */
const FULL_PAGE_BYTES_MIN: number = 16 * 1024;

const isSparse = (flow: Flow): boolean => flow.kind === 'taken' && flow.bytes < FULL_PAGE_BYTES_MIN;

export class StoreProxy implements StorePort {
  readonly kind: StoreKind;
  readonly name: string;
  readonly mayAdopt: boolean;
  /** The format that the store had when it was opened, or 0 before that. */
  protected openedFormat = 0;
  readonly #thread: StoreThread;

  constructor(settings: StoreSettings, warn: WarningHandler) {
    this.kind = settings.location.kind;
    this.name = storeName(settings.location);
    this.mayAdopt = settings.adopt !== null;
    this.#thread = new StoreThread({ settings, user: null }, warn);
  }

  get meter(): WriteMeter {
    return this.#thread.meter;
  }

  protected call<T>(call: Call, onFlow?: FlowHandler): Promise<T> {
    return this.#thread.call(call, onFlow);
  }

  async open(user: StoreIdentity): Promise<void> {
    this.openedFormat = await this.call({ kind: 'open', user });
    this.#thread.workerData = { ...this.#thread.workerData, user: { ...user, hasUsedStore: true } };
  }

  contents(): Promise<StoreContents> {
    return this.call({ kind: 'contents' });
  }

  claim(claims: readonly Claim[], verifiesLog = false): Promise<readonly StoredCopy[]> {
    return this.call({ kind: 'claim', claims, verifiesLog });
  }

  write(batch: Batch): Promise<BatchResult> {
    let bytesInFlight = 0;
    let hasMore = true;
    const next = (): Page | null => {
      const page = batch.next();
      hasMore = page?.isLast === false;
      bytesInFlight += page?.rows.length ?? 0;
      this.meter.changedBytes += page?.rows.length ?? 0;
      return page;
    };
    return this.call(
      { kind: 'write', parts: batch.parts, page: next(), deferMs: batch.deferMs ?? 0 },
      (flow, reply) => {
        if (flow.kind === 'taken') bytesInFlight -= flow.bytes;
        for (let left = isSparse(flow) ? 1 : PAGES_PER_ACK; left > 0 && hasMore && bytesInFlight < WINDOW_BYTES; left--)
          reply({ kind: 'page', page: next() });
      },
    );
  }

  read(partition: number, take: (rows: Uint8Array) => void): Promise<ReadResult> {
    return this.call({ kind: 'read', partition }, (flow, reply) => {
      if (flow.kind !== 'page' || flow.page === null) return;
      const bytes = flow.page.rows.length;
      take(flow.page.rows);
      // A message port delivers up to a thousand messages in one turn. An immediate reply would let the worker refill
      // it, and the node could not send heartbeats meanwhile.
      setImmediate(reply, { kind: 'taken', bytes });
    });
  }

  drop(partition: number, rescueAbove: Revision | null): Promise<readonly Rescue[]> {
    return this.call({ kind: 'drop', partition, rescueAbove });
  }

  readRosters(): Promise<readonly Roster[]> {
    return this.call({ kind: 'readRosters' });
  }

  writeRosters(rosters: readonly Roster[]): Promise<void> {
    return this.call({ kind: 'writeRosters', rosters });
  }

  setAside(): Promise<string> {
    return this.call({ kind: 'setAside' });
  }

  async discard(): Promise<void> {
    const path = await this.setAside();
    try {
      for (const suffix of path === '' ? [] : FILE_SUFFIXES) await rm(path + suffix, { force: true });
    } catch (cause) {
      throw new StoreError('transient', describeFileError(path, cause));
    }
  }

  beat(serves: boolean, isStopping = false): Promise<readonly HeartbeatRow[]> {
    return this.call({ kind: 'beat', serves, isStopping });
  }

  close(): Promise<void> {
    return this.#thread.close();
  }
}

export type FlowHandler = (flow: Flow, reply: (flow: Flow) => void) => void;

interface Pending {
  readonly resolve: (result: never) => void;
  readonly reject: (error: unknown) => void;
  readonly onFlow: FlowHandler | undefined;
}

/**
 * Manages the durable store's worker thread from the main thread. The first call starts the worker. If the worker exits
 * or hangs, pending calls fail and the next call starts a new one.
 */
class StoreThread {
  /** The `workerData` for the next worker thread that is started. */
  workerData: StoreWorkerData;
  readonly meter: WriteMeter = new WriteMeter();
  readonly #warn: WarningHandler;
  readonly #pending: Map<number, Pending> = new Map();
  #worker: Worker | null = null;
  #watchdog: NodeJS.Timeout | undefined;
  /**
   * How long the worker has been silent with calls pending. It is counted in timer ticks rather than by the clock, so
   * that a pause of the whole process is not blamed on the worker.
   */
  #silentMs = 0;
  #lastId = 0;
  #ended: Promise<unknown> = Promise.resolve();
  #closing: Promise<void> | null = null;

  constructor(workerData: StoreWorkerData, warn: WarningHandler) {
    this.workerData = workerData;
    this.#warn = warn;
  }

  call<T>(call: Call, onFlow?: FlowHandler): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      if (this.#closing !== null) throw new StoreError('transient', 'the store was closed');
      this.#worker ??= this.#start();
      this.#lastId += 1;
      this.#post({ ...call, id: this.#lastId });
      this.#pending.set(this.#lastId, { resolve, reject, onFlow });
      this.#worker.ref();
    });
  }

  #post(message: ToThread): void {
    this.#worker?.postMessage(message, transferOf(message));
  }

  #start(): Worker {
    const worker = spawn(this.workerData);
    const onEnded = (why: string): void => {
      if (this.#worker === worker) this.#terminate(new StoreError('transient', `the store's worker thread ${why}`));
    };
    worker.on('message', (message: FromThread) => this.#worker === worker && this.#onMessage(message));
    worker.on('error', (error) => onEnded(`failed: ${error instanceof Error ? error.message : error}`));
    worker.on('exit', (code) => onEnded(`exited with code ${code}`));
    this.#silentMs = 0;
    this.#watchdog = setInterval(() => {
      this.#silentMs = this.#pending.size === 0 ? 0 : this.#silentMs + ALIVE_MS;
      if (this.#silentMs >= this.workerData.settings.limits.silenceMs)
        onEnded(`was blocked for ${this.#silentMs} ms; check the disk`);
    }, ALIVE_MS).unref();
    return worker;
  }

  #onMessage(message: FromThread): void {
    this.#silentMs = 0;
    if (message.kind === 'alive') return;
    if (message.kind === 'sample') return this.meter.onSample(message);
    if (message.kind === 'warning') return this.#warn(message.message, message.event);
    const { id } = message;
    if (message.kind === 'page' || message.kind === 'taken')
      return isSparse(message) ? void setImmediate(() => this.#onFlow(id, message)) : this.#onFlow(id, message);
    const pending = this.#pending.get(id) as Pending;
    this.#pending.delete(id);
    if (this.#pending.size === 0) this.#worker?.unref();
    if (message.kind === 'done') pending.resolve(message.result as never);
    else pending.reject(new StoreError(message.category, message.message));
  }

  #onFlow(id: number, flow: Flow): void {
    const pending = this.#pending.get(id);
    try {
      pending?.onFlow?.(flow, (reply) => this.#post({ ...reply, id }));
    } catch (error) {
      pending?.reject(error);
      this.#terminate(new StoreError('transient', 'aborted because another store call failed'));
    }
  }

  /**
   * Terminates the worker and rejects all pending calls with `error`. This also closes the worker's connections and
   * releases its transactions and locks.
   */
  #terminate(error: StoreError): void {
    clearInterval(this.#watchdog);
    this.#ended = this.#worker?.terminate() ?? this.#ended;
    this.#worker?.unref();
    this.#worker = null;
    for (const { reject } of this.#pending.values()) reject(error);
    this.#pending.clear();
  }

  /**
   * Closes the database and stops the worker. Pending calls are rejected. Waits at most `limits.replyMs` for a blocked
   * worker.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const { promise: timedOut, resolve } = Promise.withResolvers<void>();
    const timer = setTimeout(resolve, this.workerData.settings.limits.replyMs);
    if (this.#worker !== null) await Promise.race([Promise.allSettled([this.call({ kind: 'close' })]), timedOut]);
    this.#terminate(new StoreError('transient', 'the store was closed'));
    await Promise.race([this.#ended, timedOut]);
    clearTimeout(timer);
  }
}

function spawn(workerData: StoreWorkerData): Worker {
  // Suppress Node.js warnings, such as the deprecations of `pg`. An operator cannot act on them.
  const options = { name: 'keyval store', ...isolatedWorkerOptions(), execArgv: ['--no-warnings'], workerData };
  try {
    return new Worker(new URL(workerFileUrl('../store/worker')), options);
  } catch (cause) {
    throw new StoreError('transient', `cannot start the store's worker thread: ${(cause as Error).message}`);
  }
}
