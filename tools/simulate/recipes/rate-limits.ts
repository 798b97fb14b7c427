/**
 * Tests a rate limit that several clients share (C27). Each allowed call must have its own committed increment, and
 * each window must stay within the limit. Windows use the log entries' timestamps, so client clocks do not matter.
 */
import { counterKey } from '../../../src/client/input/recipe-names.ts';
import { KeyvalError } from '../../../src/errors.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import { chance } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { formatValue } from '../coordination/ledger.ts';
import { PREFIX, Recipe, valueIn } from './recipe.ts';

const NAME = `${PREFIX}{rate}`;
const ID = 'user';
const KEY_BYTES = Buffer.from(counterKey(NAME, ID));
const LIMIT = 4;
const WINDOW_MS = 4000;

/** One committed state of the rate limiter's counter for the current window. */
interface Count {
  readonly used: number;
  /** The end of the rate-limit window, on the clock that timestamps the partition's log entries. */
  readonly endMs: number;
  /**
   * The amount that this commit added to the counter. It is set to 0 once the commit has been matched to a call that
   * the limiter allowed, so that no second call can be matched to it.
   */
  unclaimed: number;
}

export class RateLimits extends Recipe {
  readonly name = 'rate limiter';
  readonly key: string = NAME;
  readonly #counts: Count[] = [{ used: 0, endMs: 0, unclaimed: 0 }];

  override onEntry(state: PartitionState, _: bigint, isRestart: boolean): void {
    const before = this.#counts.at(-1) as Count;
    const used = Number(valueIn(state, KEY_BYTES));
    const slot = state.keys.find(KEY_BYTES, 0, KEY_BYTES.length);
    const endMs = slot >= 0 ? state.keys.deadlineMs(slot) : before.endMs;
    if (isRestart) return void this.#counts.push({ used, endMs: slot >= 0 ? endMs : 0, unclaimed: 0 });
    if (used === before.used && endMs === before.endMs) return;
    const isNewWindow = endMs !== before.endMs;
    const count = { used, endMs, unclaimed: isNewWindow ? used : used - before.used };
    this.#counts.push(count);
    const change = `the counter went from ${formatValue(before)} to ${formatValue(count)}`;
    if (used > LIMIT) this.#fail('limit exceeded', change);
    const isEarly = isNewWindow ? endMs < before.endMs + WINDOW_MS : before.used === 0;
    if (isEarly) this.#fail('window too short', change);
  }

  async step(side: SideClient): Promise<void> {
    do await this.#consume(side, chance(side.random, 0.3) ? 2 : 1);
    while (chance(side.random, 0.4));
  }

  async probe(side: SideClient): Promise<unknown> {
    for (;;) {
      const result = await this.#consume(side, LIMIT);
      if (result instanceof KeyvalError || result.allowed) return result;
      await side.sleep(result.retryAfterMs);
    }
  }

  async #consume(side: SideClient, cost: number): Promise<KeyvalError | { allowed: boolean; retryAfterMs: number }> {
    const from = this.#counts.length - 1;
    const limiter = side.client.rateLimiter(NAME, { limit: LIMIT, windowMs: WINDOW_MS });
    const result = await side.attempt('consume', limiter.consume(ID, { cost }));
    if (result instanceof KeyvalError) return result;
    this.counters.count(result.allowed ? 'rateLimitsAllowed' : 'rateLimitsDenied');
    const counts = this.#counts.slice(from);
    const text = `a call with the cost ${cost} returned ${formatValue(result)} while the counter was ${formatValue(counts)}`;
    if (!result.allowed) {
      if (counts.every(({ used }) => used + cost <= LIMIT)) this.#fail('denied below the limit', text);
      return result;
    }
    const own = counts.slice(1).find(({ used, unclaimed }) => unclaimed === cost && used === LIMIT - result.remaining);
    if (own === undefined) this.#fail('allowed without being counted', text);
    else own.unclaimed = 0;
    return result;
  }

  #fail(rule: string, text: string): void {
    this.world.fail(`C27: ${rule}`, `with a limit of ${LIMIT} per ${WINDOW_MS} ms, ${text}`);
  }
}
