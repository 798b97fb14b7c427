/**
 * Adds recipes (semaphores, elections and so on) to a simulation run, on clients that are randomly paused and killed.
 * After the faults, it checks that every wait ends, that nothing has leaked, and that each recipe works again.
 */

import type { Prng } from '../../../src/base/prng.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import { SideClient } from '../combined/side-client.ts';
import { RESTART_MS } from '../coordination/actor.ts';
import type { Ledger } from '../coordination/ledger.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import { Barriers } from './barriers.ts';
import { Elections } from './elections.ts';
import { Latches } from './latches.ts';
import { Periods } from './periods.ts';
import { RateLimits } from './rate-limits.ts';
import { followPartition, type Recipe } from './recipe.ts';
import { Reservations } from './reservations.ts';
import { Semaphores } from './semaphores.ts';
import { TokenBuckets } from './token-buckets.ts';
import { WebLocks } from './web-locks.ts';

const CLIENTS = 2;
/**
 * The probability that a run tests a given primitive, such as barriers or latches. Semaphores are tested in every run.
 */
const RECIPE_SHARE = 0.4;
const LEASES_MS: readonly number[] = [1000, 3000, 3000, 10_000];
const THINK_MS = { least: 200, most: 4000 } as const;
const BETWEEN_FAULTS_MS = { least: 3000, most: 30_000 } as const;
const PAUSE_MS = { least: 1500, most: 8000 } as const;
/**
 * The time allowed for recovery after the faults. It covers session expiry, slow clocks, and the time for which a
 * partition grants no locks after losing its data (R9).
 */
const RECOVERY_MS = 120_000;

export class RecipesRun extends RunPart {
  readonly #random: Prng = this.world.random('recipes');
  readonly #recipes: readonly Recipe[];
  readonly #sides: SideClient[] = [];
  /** The pending operations on semaphores, barriers and other recipes. */
  readonly #steps: Set<{ readonly side: SideClient; readonly recipe: Recipe }> = new Set();

  constructor(load: Workload, ledger: Ledger) {
    super(load);
    const others: (() => Recipe | Recipe[])[] = [
      () => new Elections(load, ledger),
      () => new Barriers(load, ledger),
      () => new Latches(load, ledger),
      () => [new RateLimits(load, ledger), new TokenBuckets(load, ledger)],
      () => new Periods(load, ledger),
      () => new WebLocks(load, ledger),
    ].filter(() => chance(this.#random, RECIPE_SHARE));
    const random = this.world.random('reservations');
    const algorithm = pick(random, ['fixed-window', 'token-bucket'] as const);
    if (chance(random, RECIPE_SHARE)) others.push(() => new Reservations(load, ledger, algorithm));
    this.#recipes = [new Semaphores(load, ledger), ...others.flatMap<Recipe>((create) => create())];
    for (const recipe of this.#recipes)
      if (recipe.onEntry) followPartition(ledger, load.names.partitionOf(recipe.key), recipe.onEntry.bind(recipe));
  }

  start(): void {
    for (let index = 0; index < CLIENTS; index += 1) {
      this.#startClient(index);
      this.#scheduleFault(index);
    }
  }

  #startClient(index: number): void {
    const reads = pick(this.#random, ['lease', 'strict'] as const);
    const side = new SideClient(this.load, { reads, leaseMs: pick(this.#random, LEASES_MS) });
    this.#sides[index] = side;
    for (const recipe of this.#recipes)
      for (let loop = 0; loop < recipe.loops; loop += 1) void this.#loop(side, recipe);
  }

  /**
   * Exercises one primitive, such as a semaphore, in a loop. Its operations may block indefinitely, so the loop runs
   * outside the main workload, whose requests must end by a deadline.
   */
  async #loop(side: SideClient, recipe: Recipe): Promise<void> {
    const step = { side, recipe };
    for (;;) {
      await side.sleep(spread(side.random, THINK_MS.least, THINK_MS.most));
      await this.load.resumed;
      if (!this.load.running) return;
      this.#steps.add(step);
      await recipe.step(side);
      this.#steps.delete(step);
    }
  }

  #scheduleFault(index: number): void {
    const [random, load] = [this.#random, this.load];
    const { world } = load.cluster;
    world.schedule(null, spread(random, BETWEEN_FAULTS_MS.least, BETWEEN_FAULTS_MS.most), () => {
      if (!load.running) return;
      const side = this.#sides[index] as SideClient;
      if (load.resumed !== null) return this.#scheduleFault(index);
      if (chance(random, 0.3)) {
        side.crash(chance(random, 0.5));
        this.#startClient(index);
        return this.#scheduleFault(index);
      }
      world.trace.line(side.name, 'is paused');
      side.process.pause();
      world.schedule(null, spread(random, PAUSE_MS.least, PAUSE_MS.most), () => {
        world.trace.line(side.name, 'is resumed');
        side.process.resume(chance(random, 0.5));
        this.#scheduleFault(index);
      });
    });
  }

  /**
   * Checks that every pending operation ends, that no permit or lock has leaked, and that each primitive works again.
   * Call it when the faults have ended and the workload has stopped.
   */
  async finish(): Promise<void> {
    await this.runUntil('recipe hangs', RECOVERY_MS, () => this.#pendingStep);
    await this.runUntil(
      'recipe unfinished',
      RECOVERY_MS,
      () => this.#recipes.find(({ remainder }) => remainder)?.remainder ?? null,
    );
    const problems = new Map<Recipe, string>();
    for (const recipe of this.#recipes) void this.#probe(recipe, problems);
    await this.runUntil('recipe makes no progress', RECOVERY_MS, () => [...problems.values()].join('; ') || null);
    for (const side of this.#sides) side.crash(false);
  }

  get #pendingStep(): string | null {
    const step = [...this.#steps].find(({ side }) => side.process.state !== 'dead');
    if (step === undefined) return null;
    return `${step.side.name} still waits for the ${step.recipe.name} (${step.recipe.remainder ?? 'it is idle'})`;
  }

  /**
   * Checks that one primitive, such as a semaphore, works again after the faults. Retries on errors, because a change
   * of the cluster's settings or membership can still make a request fail.
   */
  async #probe(recipe: Recipe, problems: Map<Recipe, string>): Promise<void> {
    const side = this.#sides[0] as SideClient;
    problems.set(recipe, `the ${recipe.name} does not respond`);
    for (;;) {
      await side.sleep(0);
      const startMs = this.world.nowMs;
      const result = await recipe.probe(side, this.#sides);
      if (!(result instanceof KeyvalError) || this.load.memory.excuses(result, startMs)) break;
      problems.set(recipe, `the ${recipe.name} fails with ${result.code}: ${result.message}`);
      await side.sleep(RESTART_MS);
    }
    problems.delete(recipe);
  }
}
