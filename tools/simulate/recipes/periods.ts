/**
 * Tests `oncePer()`, which runs a job once per time interval, with skewed clocks and jobs that sometimes fail (C28).
 */
import { KeyvalError } from '../../../src/errors.ts';
import { chance, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { limitedWait, PREFIX, Recipe } from './recipe.ts';

const NAME = `${PREFIX}{job}`;
const PERIOD_MS = 5000;

export class Periods extends Recipe {
  readonly name = 'periodic job';
  readonly key: string = NAME;
  readonly #atMostOnce: boolean = chance(this.world.random('periods'), 0.4);
  /** The numbers of the time intervals in which the scheduled job has finished without an error. */
  readonly #succeeded: Set<number> = new Set();
  /**
   * For each time interval whose job `oncePer()` has recorded as done, the partition's restart count before that call.
   * A job may run again in the same interval only if a restart may have lost that record.
   */
  readonly #done: Map<number, number> = new Map();

  async step(side: SideClient): Promise<void> {
    await this.#run(side, chance(side.random, 0.5) ? {} : limitedWait(side, 3000), chance(side.random, 0.2));
  }

  probe(side: SideClient): Promise<unknown> {
    return this.#run(side, {}, false);
  }

  async #run(side: SideClient, wait: { waitMs?: number; signal?: AbortSignal }, fails: boolean): Promise<unknown> {
    const [atMostOnce, restarts] = [this.#atMostOnce, this.restarts];
    const period = Math.floor(side.process.clock.unixMs() / PERIOD_MS);
    const job = side.client.oncePer(NAME, { ...wait, periodMs: PERIOD_MS, atMostOnce }, async (run) => {
      if (run.period !== period) this.#fail('wrong period', `${side.name} runs ${run.period} instead of ${period}`);
      if (atMostOnce) this.#onDone(side, period, restarts);
      await side.sleep(spread(side.random, 20, 2000));
      if (fails) throw new KeyvalError('KV_ABORTED', 'the job failed');
      this.#succeeded.add(period);
    });
    const ran = await side.attempt('oncePer', job);
    if (ran instanceof KeyvalError) return ran;
    this.counters.count(ran ? 'periodsRun' : 'periodsSkipped');
    if (ran && !atMostOnce) this.#onDone(side, period, restarts);
    // `oncePer()` may skip a job only if it has already succeeded in this interval. `atMostOnce` is exempt, because a
    // call can then mark the interval as done and fail or be killed before the job starts.
    if (!ran && !atMostOnce && !this.#succeeded.has(period))
      this.#fail('period skipped', `${side.name} skipped the period ${period}, in which no job has succeeded`);
    return ran;
  }

  #onDone({ name }: SideClient, period: number, restarts: number): void {
    if (this.#done.get(period) === this.restarts && restarts === this.restarts)
      this.#fail('period repeated', `${name} ran the period ${period} again`);
    this.#done.set(period, restarts);
  }

  #fail(rule: string, text: string): void {
    this.world.fail(`C28: ${rule}`, `${text} (atMostOnce: ${this.#atMostOnce})`);
  }
}
