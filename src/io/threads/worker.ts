/** The entry point of the pool's worker threads. Runs one task at a time and transfers its output without copying. */
import { constants, setPriority } from 'node:os';
import { performance } from 'node:perf_hooks';
import { isMainThread } from 'node:worker_threads';
import { move, transferableSymbol, valueSymbol } from 'piscina';
import { bufferOf, runTask, type TaskKind, type TaskOutputs } from '../../bulk/tasks.ts';

/**
 * Lower this thread's priority so that the main thread, which serves requests, runs first when CPUs are scarce. Only
 * Linux has per-thread priorities; elsewhere the call would affect the whole process. The lowest priority would
 * leave it under 2 % of a busy core, so that logins with a password would time out.
 */
if (process.platform === 'linux' && !isMainThread) setPriority(constants.priority.PRIORITY_BELOW_NORMAL);

export interface WorkerJob {
  readonly kind: TaskKind;
  readonly input: Uint8Array;
}

export interface WorkerResult {
  readonly output: TaskOutputs[TaskKind];
  readonly runMs: number;
}

export default function work({ kind, input }: WorkerJob): unknown {
  const startedMs = performance.now();
  const output = runTask(kind, input);
  const result: WorkerResult = { output, runMs: performance.now() - startedMs };
  return move({ [valueSymbol]: result, [transferableSymbol]: [bufferOf(output)] } as never);
}
