/**
 * Runs CPU-heavy import and export tasks on a Piscina thread pool. Piscina is loaded only when the first sufficiently
 * large task arrives. This class has its own queue and submits one task per thread, so a crashed thread fails only the
 * task that it was running.
 */
import { createHistogram, performance, type RecordableHistogram } from 'node:perf_hooks';
import type { Piscina } from 'piscina';
import { runTask, type TaskKind, type TaskOutputs, WORKER_BYTES_MIN } from '../../bulk/tasks.ts';
import type { WorkerPool } from '../../bulk/worker-pool.ts';
import { KeyvalError } from '../../errors.ts';
import type { SpreadMs, WorkerFacts } from '../../protocol/node-facts.ts';
import { isolatedWorkerOptions, transferListOf, workerFileUrl } from './threads.ts';
import type { WorkerJob, WorkerResult } from './worker.ts';

export interface WorkerPoolOptions {
  /** The maximum number of threads. With 0, every task runs on the calling thread. */
  readonly threadsMax: number;
  /** Called when a worker thread fails. */
  readonly onFailure: (message: string) => void;
  /** Returns true while the process has no memory for threads. Short tasks then run on the calling thread. */
  readonly isShortOfMemory?: () => boolean;
  /** Overrides the worker's entry file, for tests. */
  readonly filename?: string;
}

interface Task {
  readonly job: WorkerJob;
  readonly queuedAtMs: number;
  readonly resolve: (output: TaskOutputs[TaskKind]) => void;
  readonly reject: (error: KeyvalError) => void;
}

/** The limits on queued tasks and on their total input size. Tasks beyond them are rejected with KV_OVERLOADED. */
const QUEUE_TASKS_MAX = 64;
const QUEUE_BYTES_MAX: number = 256 * 1024 * 1024;
/** A task with a larger input would block the calling thread for too long, even to save memory. */
const SHORT_TASK_BYTES_MAX: number = 1024 * 1024;
/** An idle thread is stopped after this long, to free the several megabytes that it uses. */
const IDLE_MS = 10_000;
/**
 * The JavaScript heap limit of a worker thread. Node.js terminates a thread that exceeds it, but a thread that
 * allocates in a tight loop can crash the whole process first. Tasks therefore create no object per row and report a
 * bounded number of errors.
 */
const HEAP_MEBIBYTES_MAX = 256;

export class ThreadPool implements WorkerPool {
  readonly #options: WorkerPoolOptions;
  readonly #queue: Task[] = [];
  readonly #queueTimes: Durations = new Durations();
  readonly #runTimes: Durations = new Durations();
  #threads: Promise<Piscina> | null = null;
  #started: Piscina | null = null;
  #queuedBytes = 0;
  #running = 0;
  #tasks = 0;
  #failed = 0;
  #inline = 0;
  #rejected = 0;
  #closed = false;

  constructor(options: WorkerPoolOptions) {
    this.#options = options;
  }

  shouldOffload(kind: TaskKind, bytes: number): boolean {
    if (this.#options.threadsMax === 0 || bytes < WORKER_BYTES_MIN[kind]) return false;
    return bytes > SHORT_TASK_BYTES_MAX || !this.#options.isShortOfMemory?.();
  }

  countInline(): void {
    this.#inline += 1;
  }

  run<K extends TaskKind>(kind: K, input: Uint8Array<ArrayBuffer>): Promise<TaskOutputs[K]> {
    return new Promise((resolve, reject) => {
      if (!this.shouldOffload(kind, input.length)) {
        this.countInline();
        return resolve(runTask(kind, input));
      }
      const rejection = this.#rejectionFor(input.length);
      if (rejection !== null) return reject(rejection);
      const settle = resolve as (output: TaskOutputs[TaskKind]) => void;
      this.#queue.push({ job: { kind, input }, queuedAtMs: performance.now(), resolve: settle, reject });
      this.#queuedBytes += input.length;
      this.#next();
    });
  }

  #rejectionFor(bytes: number): KeyvalError | null {
    if (this.#closed) return new KeyvalError('KV_STOPPING', 'this node is stopping');
    if (this.#queue.length < QUEUE_TASKS_MAX && this.#queuedBytes + bytes <= QUEUE_BYTES_MAX) return null;
    this.#rejected += 1;
    const text = `the worker queue is full (${this.#queue.length} tasks, ${this.#queuedBytes} bytes); try again`;
    return new KeyvalError('KV_OVERLOADED', text);
  }

  #next(): void {
    while (this.#running < this.#options.threadsMax && this.#queue.length > 0) {
      const task = this.#queue.shift() as Task;
      this.#queuedBytes -= task.job.input.length;
      this.#running += 1;
      void this.#execute(task);
    }
  }

  async #execute(task: Task): Promise<void> {
    try {
      this.#threads ??= this.#start();
      const threads = await this.#threads;
      // @ts-expect-error: Piscina infers the type of the list from the wrong overload of `postMessage`.
      const result = (await threads.run(task.job, { transferList: transferListOf(task.job.input) })) as WorkerResult;
      this.#runTimes.record(result.runMs);
      this.#queueTimes.record(performance.now() - task.queuedAtMs - result.runMs);
      task.resolve(result.output);
    } catch (error) {
      this.#failed += 1;
      task.reject(this.#failure(task.job.kind, error));
    } finally {
      this.#tasks += 1;
      this.#running -= 1;
      this.#next();
    }
  }

  #failure(kind: TaskKind, cause: unknown): KeyvalError {
    if (this.#closed) return new KeyvalError('KV_STOPPING', 'this node is stopping', { cause });
    const message = cause instanceof Error ? cause.message : String(cause);
    this.#options.onFailure(`${kind}: ${message}`);
    return new KeyvalError('KV_INTERNAL', `a worker thread failed: ${message}`, { cause, outcome: 'not-done' });
  }

  async #start(): Promise<Piscina> {
    const { Piscina } = await import('piscina');
    const threads = new Piscina({
      filename: this.#options.filename ?? workerFileUrl('worker'),
      minThreads: 0,
      maxThreads: this.#options.threadsMax,
      idleTimeout: IDLE_MS,
      recordTiming: false,
      ...isolatedWorkerOptions(),
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MEBIBYTES_MAX },
    });
    // This fires if a thread dies without a task, such as during startup. Pending tasks would otherwise wait forever.
    threads.on('error', (error: Error) => this.#onPoolError(threads, error));
    this.#started = threads;
    return threads;
  }

  /** Destroys the pool after a thread error, which fails its running tasks. The next task creates a new pool. */
  #onPoolError(threads: Piscina, error: Error): void {
    this.#options.onFailure(error.message);
    if (this.#started !== threads) return;
    this.#started = null;
    this.#threads = null;
    void threads.destroy();
  }

  get stats(): WorkerFacts {
    return {
      threads: this.#started === null ? 0 : this.#started.threads.length,
      threadsMax: this.#options.threadsMax,
      tasks: this.#tasks,
      failed: this.#failed,
      inline: this.#inline,
      queued: this.#queue.length,
      refused: this.#rejected,
      queueMs: this.#queueTimes.spread,
      runMs: this.#runTimes.spread,
    };
  }

  async close(): Promise<void> {
    this.#closed = true;
    for (const task of this.#queue.splice(0)) task.reject(new KeyvalError('KV_STOPPING', 'this node is stopping'));
    this.#queuedBytes = 0;
    const threads = await this.#threads;
    await threads?.destroy();
  }
}

const MICROS_PER_MS = 1000;

/** Records durations in a histogram with microsecond resolution and reports their percentiles. */
class Durations {
  readonly #histogram: RecordableHistogram = createHistogram();

  record(ms: number): void {
    this.#histogram.record(Math.max(1, Math.round(ms * MICROS_PER_MS)));
  }

  get spread(): SpreadMs {
    const histogram = this.#histogram;
    if (histogram.count === 0) return { p50: 0, p99: 0, max: 0 };
    return {
      p50: histogram.percentile(50) / MICROS_PER_MS,
      p99: histogram.percentile(99) / MICROS_PER_MS,
      max: histogram.max / MICROS_PER_MS,
    };
  }
}
