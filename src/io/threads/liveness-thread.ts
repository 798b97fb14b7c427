/**
 * Starts and controls the liveness thread, which notifies other nodes when this node's main thread is stalled but the
 * process is still alive. The main thread writes the time of each tick to shared memory.
 *
 * The thread starts once the node has a peer. If the thread fails, peers cannot distinguish a stall from a crash.
 */
import { performance } from 'node:perf_hooks';
import { Worker } from 'node:worker_threads';
import type { TlsSettings } from '../../base/ports.ts';
import type { HelloFields } from '../../protocol/login.ts';
import { threadOriginMs } from '../process/clock.ts';
import type { LivenessPeers, LivenessWork } from './liveness-worker.ts';
import { isolatedWorkerOptions, workerFileUrl } from './threads.ts';

export interface LivenessOptions {
  /** The host address that the node listens on. */
  readonly host: string;
  readonly secret: Uint8Array | null;
  readonly tls?: TlsSettings | null;
  /** Called at most once, if the thread crashes or exits unexpectedly. */
  readonly onFailure: (message: string) => void;
  /** The URL of the file that the thread runs; for tests. */
  readonly filename?: string;
}

/** The heap limit of the liveness thread. It holds only a few connections, and a leak must not crash the node. */
const HEAP_MEBIBYTES_MAX = 64;

export class LivenessThread {
  readonly #options: LivenessOptions;
  readonly #originMs: number = threadOriginMs();
  readonly #tickedMs: Int32Array<SharedArrayBuffer> = new Int32Array(new SharedArrayBuffer(4));
  #worker: Worker | null = null;
  #isStopped = false;

  constructor(options: LivenessOptions) {
    this.#options = options;
    this.ticked();
  }

  ticked(): void {
    Atomics.store(this.#tickedMs, 0, (performance.now() + this.#originMs) | 0);
  }

  peers(addresses: readonly string[], hello: HelloFields): void {
    if (this.#isStopped || (this.#worker === null && addresses.length === 0)) return;
    this.#worker ??= this.#start();
    const peers: LivenessPeers = { addresses, hello };
    this.#worker.postMessage(peers);
  }

  #start(): Worker {
    const { host, secret, tls = null, filename = workerFileUrl('liveness-worker') } = this.#options;
    // Copy the secret: passing a typed array view to a worker would clone its entire underlying buffer.
    const work: LivenessWork = {
      tickedMs: this.#tickedMs,
      host,
      tls,
      secret: secret === null ? null : Uint8Array.from(secret),
    };
    // `filename` is a complete URL. With `import.meta.url` as its base, webpack would try to bundle every file of this
    // folder.
    const worker = new Worker(new URL(filename), {
      name: 'keyval liveness',
      ...isolatedWorkerOptions(),
      workerData: work,
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MEBIBYTES_MAX },
    });
    worker.unref();
    worker.on('error', (error) => this.#onFailure(error instanceof Error ? error.message : String(error)));
    worker.on('exit', (code) => this.#onFailure(`the thread exited with code ${code}`));
    return worker;
  }

  #onFailure(message: string): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#options.onFailure(message);
  }

  /** Terminates the thread, which also closes its connections. */
  async close(): Promise<void> {
    this.#isStopped = true;
    await this.#worker?.terminate();
  }
}
