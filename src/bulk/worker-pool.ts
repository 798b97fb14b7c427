/**
 * The interface through which CPU-heavy tasks are offloaded to worker threads. `io/` implements it with real threads.
 * `InlineWorkers` in this file runs every task on the calling thread.
 */
import type { SpreadMs, WorkerFacts } from '../protocol/node-facts.ts';
import { runTask, type TaskKind, type TaskOutputs } from './tasks.ts';

export interface WorkerPool {
  /**
   * Returns true if `run` would send an input of this size to a worker thread. If not, the caller may run the task
   * inline.
   */
  shouldOffload(kind: TaskKind, bytes: number): boolean;
  /** Records in the statistics that the caller ran a task inline. */
  countInline(): void;
  /**
   * Runs a task and takes ownership of `input`. The input must not share its buffer, because the buffer may be
   * transferred to a worker thread.
   * @throws KeyvalError KV_OVERLOADED if too many tasks are queued, KV_INTERNAL if the thread failed, or KV_STOPPING if
   *   the pool is closed.
   */
  run<K extends TaskKind>(kind: K, input: Uint8Array<ArrayBuffer>): Promise<TaskOutputs[K]>;
  readonly stats: WorkerFacts;
  /** Terminates the worker threads. Running and queued tasks are rejected. */
  close(): Promise<void>;
}

const NOTHING: SpreadMs = { p50: 0, p99: 0, max: 0 };

/** A worker pool without threads, which runs every task on the calling thread. */
export class InlineWorkers implements WorkerPool {
  #inline = 0;

  shouldOffload(): boolean {
    return false;
  }

  countInline(): void {
    this.#inline += 1;
  }

  run<K extends TaskKind>(kind: K, input: Uint8Array<ArrayBuffer>): Promise<TaskOutputs[K]> {
    this.countInline();
    return new Promise((resolve) => resolve(runTask(kind, input)));
  }

  get stats(): WorkerFacts {
    const never = { tasks: 0, failed: 0, queued: 0, refused: 0, queueMs: NOTHING, runMs: NOTHING };
    return { threads: 0, threadsMax: 0, inline: this.#inline, ...never };
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}
