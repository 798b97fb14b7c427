/**
 * Chooses and tests the mutants of `npm run mutants:slice`. The choice depends on the source and not on the machine,
 * and so does the result of each mutant, because tests that use real time are left out.
 */
import { spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { usage } from '../options.ts';
import { recordedTimes } from '../test/times.ts';
import { realTimeDetector } from '../test/traits.ts';
import { Baseline, hunt, isTest } from './hunt.ts';
import { type Mutant, ROOT } from './mutant.ts';
import { Scratch } from './scratch.ts';

/** The estimated CPU time of a slice. Two idle cores need about half of the time limit for it. */
export const SLICE_SECONDS = 120;
/**
 * The time limit of a slice. It is below the idle limits of ava and attempt.ts, so that neither takes a slow run for a
 * failed one.
 */
export const SLICE_LIMIT_MS = 115_000;
/** The typical CPU time of a simulation. One that needs many seeds can take longer than the entire slice. */
const SIMULATION_SECONDS = 20;
const SIMULATIONS_MAX = 2;
/** The time to start ava and load the source. */
const START_SECONDS = 3;
const TIMES = recordedTimes();

/** Estimates the CPU time of one run of a mutant's detector. */
export function estimateSeconds({ detector }: Mutant): number {
  return isTest(detector) ? START_SECONDS + (TIMES[detector]?.[1] ?? 1) : SIMULATION_SECONDS;
}

/** Returns the git hash of the committed src/. @throws KeyvalError KV_USAGE outside a git clone */
export function readSourceHash(): string {
  const { status, stdout } = spawnSync('git', ['rev-parse', 'HEAD:src'], { cwd: ROOT, encoding: 'utf8' });
  if (status !== 0) throw usage('--slice needs a git clone, but `git rev-parse HEAD:src` failed; use --shard instead');
  return stdout.trim();
}

/**
 * Shuffles the mutants by `sourceHash`, and returns the first ones that fit into `SLICE_SECONDS`. The mutants of test
 * files have recorded times, so they are the majority and run first, starting with the shortest. A slice can then pass
 * even if none of its simulations finishes.
 */
export function chooseSlice(mutants: readonly Mutant[], sourceHash: string): Mutant[] {
  const usesRealTime = realTimeDetector(ROOT);
  const rankOf = ({ breaks }: Mutant): number => hash('sha256', sourceHash + breaks, 'buffer').readUIntBE(0, 6);
  const [tested, simulated]: [Mutant[], Mutant[]] = [[], []];
  let secondsLeft = SLICE_SECONDS;
  for (const mutant of mutants.toSorted((one, other) => rankOf(one) - rankOf(other))) {
    // The detector also runs on the unmodified source.
    const seconds = 2 * estimateSeconds(mutant);
    if (seconds > secondsLeft) continue;
    if (isTest(mutant.detector) ? usesRealTime(mutant.detector) : simulated.length === SIMULATIONS_MAX) continue;
    (isTest(mutant.detector) ? tested : simulated).push(mutant);
    secondsLeft -= seconds;
  }
  tested.sort((one, other) => estimateSeconds(one) - estimateSeconds(other));
  return [...tested, ...simulated.slice(0, Math.max(0, tested.length - 1))];
}

/**
 * Tests the mutants until `signal` aborts, and prints one line for each. Returns false if one survived, or unless more
 * than half of them finished in time.
 */
export async function huntSlice(
  slice: readonly Mutant[],
  { jobs, signal, print }: { readonly jobs: number; readonly signal: AbortSignal; print(line: string): void },
): Promise<boolean> {
  const limits = { seedsMax: undefined, seconds: undefined };
  using unmodified = new Scratch(signal);
  const baseline = new Baseline(unmodified, limits);
  const queue = slice.values();
  let hasPassed = true;
  let finished = slice.length;
  const work = async (): Promise<void> => {
    using scratch = new Scratch(signal);
    for (const mutant of queue) {
      const title = `${mutant.rule}: ${mutant.breaks}`;
      try {
        const { detectedBy } = await hunt(scratch, baseline, mutant, limits);
        if (detectedBy === null) throw new Error(`${mutant.detector} does not detect it`);
        if (isTest(mutant.detector)) await baseline.mustPass(mutant.detector);
        print(`  ✔ ${title}`);
      } catch (error) {
        const isLate = error === signal.reason;
        if (isLate) finished -= 1;
        else hasPassed = false;
        print(isLate ? `  - ${title} (unfinished at the time limit)` : `  ✘ ${title} (${(error as Error).message})`);
      }
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
  if (finished > slice.length / 2) return hasPassed;
  print(`  ✘ only ${finished} of ${slice.length} mutants finished, expected more than half; use an idle machine`);
  return false;
}
