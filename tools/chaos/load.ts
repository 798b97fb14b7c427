/** Starts and controls the worker thread that generates the chaos workload (load-thread.ts). */
import { clockFrom } from '../loadgen/clock.ts';
import { startThread, type Thread } from '../thread.ts';
import type { LoadTask, LoadThread, Recorded } from './load-thread.ts';
import { Sightings, type Totals } from './sightings.ts';
import type { Figures } from './watch.ts';

export interface LoadEnd extends Recorded, Pick<Figures, 'errors'> {
  readonly totals: Totals;
  readonly seconds: number;
}

export class Load implements AsyncDisposable {
  readonly sightings: Sightings;
  /** Returns the time in nanoseconds, on the clock that the worker thread uses for its histories and reply times. */
  readonly nowNs: () => number;
  readonly #thread: Thread<LoadThread>;
  #begunMs = 0;

  /** Starts the worker thread, and resolves when its clients are connected. */
  static async start(task: Omit<LoadTask, 'sightings' | 'originNs'>, partitions: number): Promise<Load> {
    const sightings = Sightings.forPartitions(partitions);
    const originNs = process.hrtime.bigint();
    const workerData: LoadTask = { ...task, sightings: sightings.buffer, originNs };
    const thread = await startThread<LoadThread>(new URL('load-thread.ts', import.meta.url), workerData);
    return new Load(thread, sightings, clockFrom(originNs));
  }

  private constructor(thread: Thread<LoadThread>, sightings: Sightings, nowNs: () => number) {
    this.#thread = thread;
    this.sightings = sightings;
    this.nowNs = nowNs;
  }

  /** Rejects if the worker thread fails. */
  get broken(): Promise<never> {
    return this.#thread.broken;
  }

  begin(): Promise<void> {
    this.#begunMs = performance.now();
    return this.#thread.calls.begin();
  }

  /** Returns the statistics since the previous call. */
  figures(): Promise<Figures> {
    return this.#thread.calls.figures();
  }

  /** Stops the workload, waits for the requests in flight and reads all keys. */
  rest(): Promise<Recorded> {
    return this.#thread.calls.rest();
  }

  /** Stops the workload, reads all keys, closes the clients, and returns the totals of the run. */
  async end(): Promise<LoadEnd> {
    const seconds = (performance.now() - this.#begunMs) / 1000;
    const { totals } = this.sightings;
    const { errors } = await this.figures();
    const recorded = await this.rest();
    await this.#thread.calls.close();
    return { ...recorded, errors, totals, seconds };
  }

  /** Terminates the worker thread immediately. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#thread[Symbol.asyncDispose]();
  }
}
