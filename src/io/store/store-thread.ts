/**
 * Manages the durable store's worker thread from the main thread. The first call starts the worker. If the worker exits
 * or hangs, pending calls fail and the next call starts a new one.
 */
import { Worker } from 'node:worker_threads';
import { StoreError } from '../../durable/store-port.ts';
import { isolatedWorkerOptions, workerFileUrl } from '../threads/threads.ts';
import {
  ALIVE_MS,
  type Call,
  type Flow,
  type FromThread,
  type StoreWorkerData,
  type ToThread,
  transferOf,
  type WarningHandler,
} from './messages.ts';

export type FlowHandler = (flow: Flow, reply: (flow: Flow) => void) => void;

interface Pending {
  readonly resolve: (result: never) => void;
  readonly reject: (error: unknown) => void;
  readonly onFlow: FlowHandler | undefined;
}

export class StoreThread {
  /** The `workerData` for the next worker thread that is started. */
  work: StoreWorkerData;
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

  constructor(work: StoreWorkerData, warn: WarningHandler) {
    this.work = work;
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
    const worker = spawn(this.work);
    const onEnded = (why: string): void => {
      if (this.#worker === worker) this.#terminate(new StoreError('transient', `the store's worker thread ${why}`));
    };
    worker.on('message', (message: FromThread) => this.#worker === worker && this.#onMessage(message));
    worker.on('error', (error) => onEnded(`failed: ${error instanceof Error ? error.message : error}`));
    worker.on('exit', (code) => onEnded(`exited with code ${code}`));
    this.#silentMs = 0;
    this.#watchdog = setInterval(() => {
      this.#silentMs = this.#pending.size === 0 ? 0 : this.#silentMs + ALIVE_MS;
      if (this.#silentMs >= this.work.settings.limits.silenceMs)
        onEnded(`was blocked for ${this.#silentMs} ms; check the disk`);
    }, ALIVE_MS).unref();
    return worker;
  }

  #onMessage(message: FromThread): void {
    this.#silentMs = 0;
    if (message.kind === 'alive') return;
    if (message.kind === 'warning') return this.#warn(message.message, message.event);
    const { id } = message;
    const pending = this.#pending.get(id) as Pending;
    if (message.kind === 'page' || message.kind === 'taken') {
      try {
        return pending.onFlow?.(message, (flow) => this.#post({ ...flow, id }));
      } catch (error) {
        pending.reject(error);
        return this.#terminate(new StoreError('transient', 'aborted because another store call failed'));
      }
    }
    this.#pending.delete(id);
    if (this.#pending.size === 0) this.#worker?.unref();
    if (message.kind === 'done') pending.resolve(message.result as never);
    else pending.reject(new StoreError(message.category, message.message));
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
   * Closes the database and stops the worker. Pending calls are rejected. Waits at most `limits.answerMs` for a blocked
   * worker.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const { promise: timedOut, resolve } = Promise.withResolvers<void>();
    const timer = setTimeout(resolve, this.work.settings.limits.answerMs);
    if (this.#worker !== null) await Promise.race([Promise.allSettled([this.call({ kind: 'close' })]), timedOut]);
    this.#terminate(new StoreError('transient', 'the store was closed'));
    await Promise.race([this.#ended, timedOut]);
    clearTimeout(timer);
  }
}

function spawn(workerData: StoreWorkerData): Worker {
  // Suppress Node.js warnings, such as that `node:sqlite` is experimental or `pg` deprecations. An operator cannot act
  // on them.
  const options = { name: 'keyval store', ...isolatedWorkerOptions(), execArgv: ['--no-warnings'], workerData };
  try {
    return new Worker(new URL(workerFileUrl('../store/worker')), options);
  } catch (cause) {
    throw new StoreError('transient', `cannot start the store's worker thread: ${(cause as Error).message}`);
  }
}
