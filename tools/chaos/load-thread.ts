/**
 * The worker thread that generates the chaos workload. It owns the clients and periodically switches to a fresh set of
 * keys with a new history file.
 */
import { workerData } from 'node:worker_threads';
import type { Client } from '../../src/index.ts';
import { clockFrom } from '../loadgen/clock.ts';
import { serve } from '../thread.ts';
import { connectFrom, type Login } from './client.ts';
import { evenKeys, runGeneration } from './generation.ts';
import { Sightings } from './sightings.ts';
import { type Figures, Watch } from './watch.ts';

/** The workload switches to new keys after this time. */
const GENERATION_MS = 30_000;

export interface LoadTask {
  readonly endpoints: readonly string[];
  /** The source addresses, one for each client. */
  readonly hosts: readonly string[];
  readonly sightings: SharedArrayBuffer;
  /** `process.hrtime.bigint()` at the beginning of the run. */
  readonly originNs: bigint;
  readonly keys: number;
  /**
   * The workload's keys are numbered, starting at this index. Workloads that share a cluster must use separate ranges.
   */
  readonly firstKey?: number | undefined;
  readonly rate: number;
  readonly seed: number;
  /** The number of concurrent request loops across all clients, which limits the operations in flight. */
  readonly loops: number;
  /** The base name of the history files, to which -1, -2 and so on are appended. */
  readonly history: string;
  /** The timeout of a request, if it differs from the default. */
  readonly timeoutMs?: number | undefined;
  /** If set, the clients use TLS and trust this CA. */
  readonly caFile?: string | undefined;
  readonly login?: Login | undefined;
}

/** What the workload has recorded since it was last started with `begin()`. */
export interface Recorded {
  readonly histories: readonly string[];
  /** The number of keys that could not be read at the end. */
  readonly unread: number;
}

export class LoadThread {
  readonly #task: LoadTask;
  readonly #clients: readonly Client[];
  readonly #watch: Watch;
  readonly #running: Promise<number>[] = [];
  readonly #histories: string[] = [];
  #generations = 0;
  /** Stops the loops that work on the current set of keys. */
  #stopper = new AbortController();
  #nextKey: number;
  #timer: NodeJS.Timeout | undefined;

  constructor(task: LoadTask, clients: readonly Client[]) {
    this.#task = task;
    this.#nextKey = task.firstKey ?? 0;
    this.#clients = clients;
    this.#watch = new Watch(new Sightings(task.sightings), clockFrom(task.originNs));
  }

  begin(): void {
    this.#next();
    this.#timer = setInterval(() => this.#next(), GENERATION_MS);
  }

  /** Switches the workload to new keys and a new history file. Requests for the old keys finish in the background. */
  #next(): void {
    const { keys, rate, seed, loops } = this.#task;
    this.#generations += 1;
    const history = `${this.#task.history}-${this.#generations}`;
    this.#histories.push(history);
    this.#stopper.abort();
    this.#stopper = new AbortController();
    const chosen = evenKeys(this.#nextKey, keys, this.#watch.sightings.partitions);
    this.#nextKey = 1 + Math.max(...chosen);
    const workload = { clients: this.#clients, loopsPerClient: Math.ceil(loops / this.#clients.length), rate, seed };
    const generation = { index: this.#generations - 1, keys: chosen, history, watch: this.#watch };
    this.#running.push(runGeneration({ ...workload, ...generation }, this.#stopper.signal));
  }

  /** Returns the statistics since the previous call. */
  figures(): Figures {
    return this.#watch.figures();
  }

  /**
   * Stops the workload, waits for the requests in flight and reads all keys. `begin` may be called again afterwards.
   */
  async rest(): Promise<Recorded> {
    clearInterval(this.#timer);
    this.#stopper.abort();
    const unread = await Promise.all(this.#running.splice(0));
    return { histories: this.#histories.splice(0), unread: unread.reduce((sum, keys) => sum + keys, 0) };
  }

  async close(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()));
  }
}

const task = workerData as LoadTask;
const clients = task.hosts.map((host) => connectFrom(host, task.endpoints, `load ${host}`, task));
serve(new LoadThread(task, await Promise.all(clients)));
