/**
 * Chooses and tests the mutants of `npm run mutants:slice`. The choice depends on the source and not on the machine,
 * and so does the result of each mutant.
 */
import { spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { usage } from '../options.ts';
import { Baseline, hunt } from './hunt.ts';
import { type Mutant, ROOT } from './mutant.ts';
import { Scratch } from './scratch.ts';

/** The time limit of a slice. It is below the idle limit of attempt.ts, which would take a slow run for a failed one. */
export const SLICE_LIMIT_MS = 115_000;
/** The number of mutants in a slice that need a simulated cluster. One can take longer than the entire slice. */
const CLUSTER_MUTANTS = 2;

/** Returns true if the mutant is detected in about a second, because its simulation runs only the Raft core. */
export function isQuick({ detector }: Mutant): boolean {
  return detector === 'raft';
}

/** Returns the git hash of the committed src/. @throws KeyvalError KV_USAGE outside a git clone */
export function readSourceHash(): string {
  const { status, stdout } = spawnSync('git', ['rev-parse', 'HEAD:src'], { cwd: ROOT, encoding: 'utf8' });
  if (status !== 0) throw usage('--slice needs a git clone, but `git rev-parse HEAD:src` failed; use --shard instead');
  return stdout.trim();
}

/**
 * Shuffles the mutants by `sourceHash`, and returns the first ones. The quick mutants are the majority and run first, so
 * a slice can pass even if none of the others finishes.
 */
export function chooseSlice(mutants: readonly Mutant[], sourceHash: string): Mutant[] {
  const rankOf = ({ breaks }: Mutant): number => hash('sha256', sourceHash + breaks, 'buffer').readUIntBE(0, 6);
  const shuffled = mutants.toSorted((one, other) => rankOf(one) - rankOf(other));
  return [
    ...shuffled.filter(isQuick).slice(0, CLUSTER_MUTANTS + 1),
    ...shuffled.filter((mutant) => !isQuick(mutant)).slice(0, CLUSTER_MUTANTS),
  ];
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
