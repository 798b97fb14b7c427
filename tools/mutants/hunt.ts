/**
 * Tests one mutant (an injected bug) by running its test file, or simulation seeds until one fails. The same test or
 * seed must pass on the unmodified source, because otherwise it would appear to detect every mutant.
 */
import { KeyvalError } from '../../src/errors.ts';
import { SECONDS } from '../simulate/scenario/scenario.ts';
import { DEFAULT_MIX } from '../simulate/seed-mix.ts';
import { type Attempt, trySeeds, tryTest } from './attempt.ts';
import type { Mutant } from './mutant.ts';
import type { Scratch } from './scratch.ts';

export interface HuntOptions {
  /** Overrides the maximum number of simulation seeds that each mutant (injected bug) specifies. */
  readonly seedsMax: number | undefined;
  /** Overrides how many seconds of simulated time each simulation seed runs. */
  readonly seconds: number | undefined;
}

/** How many seconds of simulated time each seed runs by default, for each kind of simulation. */
const DEFAULT_SECONDS: Readonly<Record<string, number>> = {
  simulate: 30,
  campaign: SECONDS,
  coordination: SECONDS,
  worlds: 0, // Each seed draws its duration.
  policies: 0,
  sick: DEFAULT_MIX.lasts,
  apps: DEFAULT_MIX.lasts,
  raft: 20,
};
/**
 * The number of simulation seeds that must pass on the unmodified source before any bug is injected. Further seeds run
 * on the unmodified source only if they fail with an injected bug, to confirm that the bug is the cause.
 */
const BASELINE_SEEDS = 5;

export interface Hunted {
  readonly mutant: Mutant;
  /** The rule, assertion or test that detected the mutant, or null if it survived. */
  readonly detectedBy: string | null;
  /** The number of simulation seeds that ran, including the one that detected the injected bug. 0 for a test file. */
  readonly seeds: number;
  readonly seconds: number;
}

/** Runs tests and seeds on the unmodified source, and remembers which seeds pass. */
export class Baseline {
  readonly #scratch: Scratch;
  readonly #seconds: number | undefined;
  readonly #known: Map<string, Promise<boolean>> = new Map();

  constructor(scratch: Scratch, { seconds }: HuntOptions) {
    this.#scratch = scratch;
    this.#seconds = seconds;
  }

  /**
   * Checks that `detector` passes on the source without an injected bug. A detector is either a test file or a
   * simulation, which is run with its first `BASELINE_SEEDS` random seeds.
   * @throws KeyvalError KV_USAGE if it fails.
   */
  async mustPass(detector: string): Promise<void> {
    const { detectedBy, seed } = isTest(detector)
      ? await tryTest(this.#scratch, detector)
      : await trySeeds(this.#scratch, detector, {
          first: 1,
          count: BASELINE_SEEDS,
          seconds: secondsOf(detector, this.#seconds),
        });
    if (detectedBy === null) return;
    const what = isTest(detector) ? detector : `${detector}, seed ${seed},`;
    throw new KeyvalError('KV_USAGE', `${what} fails without any mutant (${detectedBy}); fix that first`);
  }

  passes(detector: string, seed: number): Promise<boolean> {
    const name = `${detector} ${seed}`;
    let known = this.#known.get(name);
    if (known === undefined) {
      const range = { first: seed, count: 1, seconds: secondsOf(detector, this.#seconds) };
      known = trySeeds(this.#scratch, detector, range).then(({ detectedBy }) => detectedBy === null);
      this.#known.set(name, known);
    }
    return known;
  }
}

function secondsOf(detector: string, seconds: number | undefined): number {
  return seconds ?? (DEFAULT_SECONDS[detector] as number);
}

export function isTest(detector: string): boolean {
  return detector.endsWith('.test.ts');
}

export async function hunt(
  scratch: Scratch,
  baseline: Baseline,
  mutant: Mutant,
  { seedsMax = mutant.seedsMax, seconds }: HuntOptions,
): Promise<Hunted> {
  const startMs = performance.now();
  scratch.apply(mutant);
  try {
    const { detectedBy, seed } = isTest(mutant.detector)
      ? await tryTest(scratch, mutant.detector)
      : await findDetectingSeed(scratch, baseline, mutant.detector, seedsMax, secondsOf(mutant.detector, seconds));
    return { mutant, detectedBy, seeds: seed, seconds: (performance.now() - startMs) / 1000 };
  } finally {
    scratch.restore();
  }
}

async function findDetectingSeed(
  scratch: Scratch,
  baseline: Baseline,
  detector: string,
  seedsMax: number,
  seconds: number,
): Promise<Attempt> {
  for (let first = 1; first <= seedsMax; ) {
    const attempt = await trySeeds(scratch, detector, { first, count: seedsMax - first + 1, seconds });
    if (attempt.detectedBy === null || (await baseline.passes(detector, attempt.seed))) return attempt;
    first = attempt.seed + 1;
  }
  return { detectedBy: null, seed: seedsMax };
}
