/**
 * Runs the fuzzer in a worker thread, because fast-check cannot interrupt an endless loop or survive a full heap. If the
 * thread hangs or crashes, the supervisor reports its latest inputs, which are not shrunk, and starts another thread.
 */
import { Worker } from 'node:worker_threads';
import { describeError, type Finding, type FindingKind } from './finding.ts';
import type { Run, WorkerMessage, WorkerTask } from './worker.ts';

const RESTARTS_MAX = 20;

export interface Supervision extends WorkerTask {
  /** A sequence of inputs that runs for this long is reported as a hang. */
  readonly hangMs: number;
  readonly heapMibMax: number;
}

export interface FuzzEvents {
  onRun(run: Run): void;
  onFinding(finding: Finding): void;
}

/** Fuzzes the targets until the time limit. Rejects if they cannot be loaded. */
export async function supervise(task: Supervision, events: FuzzEvents): Promise<void> {
  const until = performance.now() + task.seconds * 1000;
  for (let restarts = 0, { seconds } = task; restarts <= RESTARTS_MAX; restarts += 1) {
    const finding = await runWorker({ ...task, seconds, seed: (task.seed + restarts) % 2 ** 32 }, events);
    if (finding === null) return;
    events.onFinding(finding);
    seconds = (until - performance.now()) / 1000;
    if (seconds < 1) return;
  }
}

/** Runs one thread. Resolves with the hang or crash that ended it, or with null if it reached the time limit. */
async function runWorker(task: Supervision, events: FuzzEvents): Promise<Finding | null> {
  const worker = new Worker(new URL('./worker.ts', import.meta.url), {
    workerData: task,
    resourceLimits: { maxOldGenerationSizeMb: task.heapMibMax },
  });
  let latest = null as Run | null;
  let crash = null as (Error & { code?: string }) | null;
  let watchdog: NodeJS.Timeout | undefined;
  worker.on('message', (message: WorkerMessage) => {
    if ('finding' in message) return events.onFinding(message.finding);
    latest = message.run;
    watchdog = watchdog?.refresh() ?? setTimeout(() => void worker.terminate(), task.hangMs);
    events.onRun(latest);
  });
  worker.on('error', (error: Error) => {
    crash = error;
  });
  const exitCode = await new Promise((resolve) => worker.on('exit', resolve));
  clearTimeout(watchdog);
  if (exitCode === 0) return null;
  if (latest === null) throw crash;
  // The watchdog has ended the thread, or the thread awaited a promise that nothing could settle any more.
  if (crash === null)
    return { ...latest, seed: task.seed, kind: 'hang', message: 'an input never finished', stack: '' };
  const kind: FindingKind = crash.code === 'ERR_WORKER_OUT_OF_MEMORY' ? 'memory' : 'exception';
  return { ...latest, seed: task.seed, kind, ...describeError(crash) };
}
