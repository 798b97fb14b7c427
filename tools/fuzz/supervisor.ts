/**
 * Starts and monitors the fuzzing threads. If a thread stops making progress or runs out of memory, the supervisor
 * records its current input as a finding and starts a replacement thread.
 */
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import type { FileCoverage } from './engine/coverage.ts';
import { type Finding, type FindingKind, writeFinding } from './engine/finding.ts';
import { SharedMemory } from './engine/shared-memory.ts';
import type { TargetFigures, WorkerMessage, WorkerTask } from './engine/worker.ts';

/** An input that runs for this long is reported as a hang. */
const HANG_MS = 10_000;
const POLL_MS = 500;
const HEAP_MIB_MAX = 1500;
/**
 * When a fuzzing thread hangs or crashes, at most this many of its latest inputs are saved to reproduce the failure.
 */
const HANG_INPUTS_MAX = 64;
const RESTARTS_MAX = 20;

export interface FuzzOptions {
  readonly seconds: number;
  readonly target: readonly string[];
  readonly seed: number;
  /** The corpus directory, which has one subdirectory per target. */
  readonly corpus: string;
  readonly workers: number;
  /** If set, the fuzzer writes a reduced corpus with the same coverage to this directory instead of fuzzing. */
  readonly distil: string | null;
}

export interface FuzzReport {
  readonly seed: number;
  readonly seconds: number;
  readonly workers: number;
  readonly tried: number;
  readonly targets: readonly TargetFigures[];
  readonly files: readonly FileCoverage[];
  readonly findings: readonly { readonly file: string; readonly finding: Finding }[];
}

export interface FuzzEvents {
  figures(targets: readonly TargetFigures[]): void;
  finding(file: string, finding: Finding): void;
}

export async function runFuzz(options: FuzzOptions, events: FuzzEvents): Promise<FuzzReport> {
  const from = performance.now();
  const findings: { file: string; finding: Finding }[] = [];
  const found = (finding: Finding): void => {
    const file = writeFinding(join(options.corpus, 'findings'), finding);
    findings.push({ file, finding });
    events.finding(file, finding);
  };
  const threads = await Promise.all(
    Array.from({ length: options.workers }, (_, index) => runThread(options, index, found, events)),
  );
  const targets = sumTargets(threads.flatMap(({ figures }) => figures));
  return {
    seed: options.seed,
    seconds: (performance.now() - from) / 1000,
    workers: options.workers,
    tried: targets.reduce((sum, { tried }) => sum + tried, 0),
    targets,
    files: bestFiles(threads.flatMap(({ files }) => files)),
    findings,
  };
}

/** Runs one fuzzing thread, and replaces it if it hangs or crashes. The statistics include the replaced threads. */
async function runThread(
  options: FuzzOptions,
  index: number,
  found: (finding: Finding) => void,
  events: FuzzEvents,
): Promise<{ figures: readonly TargetFigures[]; files: readonly FileCoverage[] }> {
  const { target: targets, corpus, distil } = options;
  const until = performance.now() + options.seconds * 1000;
  let figures: readonly TargetFigures[] = [];
  for (let start = 0; start <= RESTARTS_MAX; start += 1) {
    const seconds = (until - performance.now()) / 1000;
    if (start > 0 && seconds < 1) break;
    const seed = (options.seed + index * 1000 + start) % 2 ** 32;
    const last = await runWorker({ seconds, targets, seed, corpus, distil }, found, events);
    figures = sumTargets([...figures, ...(last?.targets ?? [])]);
    if (last?.kind === 'done') return { figures, files: last.files };
  }
  return { figures, files: [] };
}

type Progress = Exclude<WorkerMessage, { kind: 'finding' }>;

/** Runs one worker, and resolves with its last statistics. Their kind is `done` unless the worker hung or crashed. */
async function runWorker(
  task: Omit<WorkerTask, 'memory'>,
  found: (finding: Finding) => void,
  events: FuzzEvents,
): Promise<Progress | null> {
  const memory = new SharedMemory();
  const worker = new Worker(new URL('./engine/worker.ts', import.meta.url), {
    workerData: { ...task, memory: memory.buffer } satisfies WorkerTask,
    resourceLimits: { maxOldGenerationSizeMb: HEAP_MIB_MAX },
  });
  const failed = (kind: FindingKind, message: string, stack: string): void => {
    const target = task.targets[memory.targetIndex] as string;
    found({ target, kind, message, stack, seed: task.seed, inputs: memory.inputs(HANG_INPUTS_MAX) });
  };
  const timer = watch(memory, () => {
    failed('hang', `no progress for ${HANG_MS} ms`, '');
    void worker.terminate();
  });
  let last: Progress | null = null;
  worker.on('message', (message: WorkerMessage) => {
    if (message.kind === 'finding') return found(message.finding);
    last = message;
    if (message.kind === 'figures') events.figures(message.targets);
  });
  worker.on('error', (error: Error & { code?: string }) => {
    const kind = error.code === 'ERR_WORKER_OUT_OF_MEMORY' ? 'memory' : 'exception';
    failed(kind, `${error.name}: ${error.message}`, error.stack ?? '');
  });
  await new Promise((resolve) => worker.on('exit', resolve));
  clearInterval(timer);
  return last;
}

/** Calls `onHang` once if the worker has started no input for too long. */
function watch(memory: SharedMemory, onHang: () => void): NodeJS.Timeout {
  let started = 0;
  let since = performance.now();
  let isReported = false;
  return setInterval(() => {
    if (memory.started !== started) since = performance.now();
    started = memory.started;
    // A worker that has started no input yet is still loading its modules.
    if (isReported || started === 0 || performance.now() - since < HANG_MS) return;
    isReported = true;
    onHang();
  }, POLL_MS);
}

function sumTargets(all: readonly TargetFigures[]): TargetFigures[] {
  const sums: Map<string, TargetFigures> = new Map();
  for (const one of all) {
    const sum = sums.get(one.target);
    if (sum === undefined) sums.set(one.target, one);
    else {
      const best = one.covered > sum.covered ? one : sum;
      sums.set(one.target, { ...best, tried: sum.tried + one.tried, ranMs: sum.ranMs + one.ranMs });
    }
  }
  return [...sums.values()];
}

/** Returns, for each file, the coverage of the worker that covered most of it. */
function bestFiles(all: readonly FileCoverage[]): FileCoverage[] {
  const best: Map<string, FileCoverage> = new Map();
  for (const file of all) if (file.covered > (best.get(file.path)?.covered ?? -1)) best.set(file.path, file);
  return [...best.values()];
}
