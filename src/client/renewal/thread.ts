/**
 * Manages the worker thread that renews lock leases while the main thread is busy (L4). All clients share one worker,
 * which starts with the first lock and stops when the last client that uses it closes. If the worker fails, the clients
 * renew from the main thread only.
 */
import { Worker } from 'node:worker_threads';
import { KeyvalError } from '../../errors.ts';
import { runWithoutContext } from '../connection/async-context.ts';
import { program } from './program.ts';
import type {
  LockBrokenListener,
  LockBrokenNotice,
  RenewalCommand,
  RenewalEnd,
  RenewalHost,
  RenewalWork,
} from './work.ts';

interface RenewedClient {
  /** Called when the renewal thread has failed. */
  readonly failed: (error: KeyvalError) => void;
  readonly breakSuspected: LockBrokenListener;
}

export class RenewalThread implements RenewalHost {
  readonly originMs: number;
  readonly #program: string;
  readonly #clients: Map<number, RenewedClient> = new Map();
  #worker: Worker | null = null;
  #lastClient = 0;

  /** `url` locates the worker's script. Only tests override it. */
  constructor(originMs: number, url: string = program) {
    this.originMs = originMs;
    this.#program = url;
  }

  begin(work: RenewalWork, failed: (error: KeyvalError) => void, breakSuspected: LockBrokenListener): RenewalEnd {
    this.#lastClient += 1;
    const client = this.#lastClient;
    this.#clients.set(client, { failed, breakSuspected });
    try {
      this.#worker ??= runWithoutContext(() => this.#start());
      this.#post({ client, work });
    } catch (error) {
      this.#onFailure(this.#worker, error);
    }
    return () => this.#end(client);
  }

  #start(): Worker {
    // The worker must not inherit this thread's Node.js options, such as preloaded modules or an `--eval` script.
    const worker = new Worker(new URL(this.#program), {
      name: 'keyval renewal',
      execArgv: [],
      // bufferutil aborts the entire process if its thread is terminated while the add-on loads.
      env: { ...process.env, NODE_OPTIONS: '', WS_NO_BUFFER_UTIL: '1' },
    });
    worker.on('message', ({ client, partition, token }: LockBrokenNotice) =>
      this.#clients.get(client)?.breakSuspected(partition, token),
    );
    worker.on('error', (error) => this.#onFailure(worker, error));
    worker.on('exit', (code) => this.#onFailure(worker, `it exited with code ${code}`));
    worker.unref(); // This must come last, because adding a `message` listener would ref the worker again.
    return worker;
  }

  #post(order: RenewalCommand): void {
    this.#worker?.postMessage(order);
  }

  #onFailure(worker: Worker | null, cause: unknown): void {
    if (worker !== this.#worker) return;
    this.#worker = null;
    void worker?.terminate();
    const why = cause instanceof Error ? cause.message : String(cause);
    const text = `the thread that renews locks has failed (${why}); locks are no longer renewed while the main thread is busy`;
    const clients = [...this.#clients.values()];
    this.#clients.clear();
    for (const { failed } of clients) failed(new KeyvalError('KV_INTERNAL', text, { cause }));
  }

  async #end(client: number): Promise<void> {
    if (!this.#clients.delete(client)) return;
    if (this.#clients.size > 0) return this.#post({ client, work: null });
    const worker = this.#worker;
    this.#worker = null;
    await worker?.terminate();
  }
}
