/** The fuzzing thread. It cycles through the targets until the time limit, and reports to the supervisor. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { parentPort, workerData } from 'node:worker_threads';
import { Prng } from '../../src/base/prng.ts';
import { mebibytesText } from '../../src/base/quantities.ts';
import { describeError, type Finding } from './finding.ts';
import { Fuzzer } from './runner.ts';
import type { Target } from './target.ts';

export interface WorkerTask {
  /** The URL of a module whose export `targets` creates the targets with the given names. */
  readonly module: string;
  readonly targets: readonly string[];
  readonly seconds: number;
  readonly seed: number;
}

/** The inputs that the thread runs next. If it then hangs or crashes, the supervisor saves them. */
export type Run = Pick<Finding, 'target' | 'inputs'>;
export type WorkerMessage = { readonly run: Run } | { readonly finding: Finding };

/** The longest time for which one target is fuzzed before the thread switches to the next target. */
const TURN_MS_MAX = 2000;
/** The thread reports a memory leak if its memory use has grown by more than this since the target's first turn. */
const GROWTH_BYTES_MAX: number = 256 * 1024 * 1024;

const { module, targets: names, seconds, seed } = workerData as WorkerTask;
const send = (message: WorkerMessage): void => parentPort?.postMessage(message);
setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

/** Returns a function that fuzzes `target` for `ms`, or for one search if that takes longer, and then checks for leaks. */
function turnsOf(target: Target): (ms: number) => Promise<void> {
  const fuzzer = new Fuzzer(target, (inputs) => send({ run: { target: target.name, inputs } }));
  const prng = new Prng(seed).fork(target.name);
  const report = (finding: Omit<Finding, 'target' | 'seed'>): void =>
    send({ finding: { target: target.name, seed, ...finding } });
  let baselineBytes: number | undefined;
  return async (ms) => {
    const end = performance.now() + ms;
    do {
      const failure = await fuzzer.search(prng.u32());
      if (failure !== null) report({ kind: 'exception', ...describeError(failure.error), inputs: failure.inputs });
    } while (performance.now() < end);
    target.reset();
    collectGarbage();
    const { heapUsed, external } = process.memoryUsage();
    baselineBytes ??= heapUsed + external;
    const growth = heapUsed + external - baselineBytes;
    if (growth <= GROWTH_BYTES_MAX) return;
    report({
      kind: 'memory',
      message: `memory has grown by ${mebibytesText(growth)}`,
      stack: '',
      inputs: [],
    });
    baselineBytes += growth;
  };
}

const { targets } = (await import(module)) as { targets(names: readonly string[]): Target[] };
const turns = targets(names).map(turnsOf);
const until = performance.now() + seconds * 1000;
// The check for leaks needs two rounds.
const rounds = Math.max(2, Math.ceil((seconds * 1000) / (TURN_MS_MAX * turns.length)));
for (let left = rounds * turns.length; left > 0;)
  for (const turn of turns) {
    await turn((until - performance.now()) / left);
    left -= 1;
  }
