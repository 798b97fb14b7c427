/**
 * Tests one mutant (an injected bug) by running simulation seeds until one fails. The same seed must pass on the
 * unmodified source, because otherwise it would appear to detect every mutant.
 */
import { KeyvalError } from '../../src/errors.ts';
import { SECONDS } from '../simulate/scenario/scenario.ts';
import { DEFAULT_MIX } from '../simulate/seed-mix.ts';
import { type Attempt, trySeeds } from './attempt.ts';
import type { Mutant, Simulation } from './mutant.ts';
import type { Scratch } from './scratch.ts';

export interface HuntOptions {
  /** Overrides the maximum number of simulation seeds that each mutant (injected bug) specifies. */
  readonly seedsMax: number | undefined;
  /** Overrides how many seconds of simulated time each simulation seed runs. */
  readonly seconds: number | undefined;
}

/** How many seconds of simulated time each seed runs by default, for each kind of simulation. */
const DEFAULT_SECONDS: Readonly<Record<Simulation, number>> = {
  simulate: 30,
  campaign: SECONDS,
  coordination: SECONDS,
  worlds: 0, // Each seed draws its duration.
  policies: 0,
  waves: 0,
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
  /** The rule or assertion that detected the mutant, or null if it survived. */
  readonly detectedBy: string | null;
  /** The number of simulation seeds that ran, including the one that detected the injected bug. */
  readonly seeds: number;
  readonly seconds: number;
}

/** Runs seeds on the unmodified source, and remembers which seeds pass. */
export class Baseline {
  readonly #scratch: Scratch;
  readonly #seconds: number | undefined;
  readonly #known: Map<string, Promise<boolean>> = new Map();

  constructor(scratch: Scratch, { seconds }: HuntOptions) {
    this.#scratch = scratch;
    this.#seconds = seconds;
  }

  /**
   * Checks that the first `BASELINE_SEEDS` seeds of a simulation pass on the source without an injected bug.
   * @throws KeyvalError KV_USAGE if one fails.
   */
  async mustPass(detector: Simulation): Promise<void> {
    const range = { first: 1, count: BASELINE_SEEDS, seconds: this.#seconds ?? DEFAULT_SECONDS[detector] };
    const { detectedBy, seed } = await trySeeds(this.#scratch, detector, range);
    if (detectedBy === null) return;
    throw new KeyvalError(
      'KV_USAGE',
      `${detector}, seed ${seed}, fails without any mutant (${detectedBy}); fix that first`,
    );
  }

  passes(detector: Simulation, seed: number): Promise<boolean> {
    const name = `${detector} ${seed}`;
    let known = this.#known.get(name);
    if (known === undefined) {
      const range = { first: seed, count: 1, seconds: this.#seconds ?? DEFAULT_SECONDS[detector] };
      known = trySeeds(this.#scratch, detector, range).then(({ detectedBy }) => detectedBy === null);
      this.#known.set(name, known);
    }
    return known;
  }
}

export async function hunt(
  scratch: Scratch,
  baseline: Baseline,
  mutant: Mutant,
  { seedsMax = mutant.seedsMax, seconds = DEFAULT_SECONDS[mutant.detector] }: HuntOptions,
): Promise<Hunted> {
  const startMs = performance.now();
  scratch.apply(mutant);
  try {
    const { detectedBy, seed } = await findDetectingSeed(scratch, baseline, mutant.detector, seedsMax, seconds);
    return { mutant, detectedBy, seeds: seed, seconds: (performance.now() - startMs) / 1000 };
  } finally {
    scratch.restore();
  }
}

async function findDetectingSeed(
  scratch: Scratch,
  baseline: Baseline,
  detector: Simulation,
  seedsMax: number,
  seconds: number,
): Promise<Attempt> {
  for (let first = 1; first <= seedsMax;) {
    const attempt = await trySeeds(scratch, detector, { first, count: seedsMax - first + 1, seconds });
    if (attempt.detectedBy === null || (await baseline.passes(detector, attempt.seed))) return attempt;
    first = attempt.seed + 1;
  }
  return { detectedBy: null, seed: seedsMax };
}
