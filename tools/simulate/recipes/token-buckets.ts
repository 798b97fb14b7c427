/**
 * Tests the token-bucket rate limiter (C27, R29). Clients share one bucket and pipeline their calls. A model of the
 * bucket replays the committed log entries at their timestamps. Each call takes a different number of tokens, which
 * identifies its log entry.
 */
import { readU48 } from '../../../src/base/bytes.ts';
import { bucketKey } from '../../../src/client/input/recipe-names.ts';
import type { RateLimiter, RateLimitResult } from '../../../src/client/recipes/rate-limiter.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { RATE_COST, RateAction, rateActionOf } from '../../../src/protocol/token-bucket.ts';
import { ApplyStatus, type PartitionState } from '../../../src/state/partition-state.ts';
import { chance } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { formatValue } from '../coordination/ledger.ts';
import { PREFIX, Recipe, valueIn, writtenBy } from './recipe.ts';

const NAME = `${PREFIX}{bucket}`;
const ID = 'user';
const KEY_BYTES = Buffer.from(bucketKey(NAME, ID));
const TOKENS_PER_MS = 700;
const CAPACITY = 4_500_000;
const FIRST_COST = 1_000_000;
const BURST_MAX = 4;
const BLOCK_MS_MAX = 3000;

/** The result of one call of the rate limiter's `consume`, according to the committed log. */
interface Outcome {
  readonly position: number;
  readonly allowed: boolean;
}

export class TokenBuckets extends Recipe {
  readonly name = 'token bucket';
  readonly key: string = NAME;
  /** The outcome of each call, keyed by the unique number of tokens that it requested. */
  readonly #outcomes: Map<number, Outcome> = new Map();
  #nextCost: number = FIRST_COST;
  #tokens: number = CAPACITY;
  #timeMs = 0;
  #blockedUntilMs = 0;
  /**
   * Whether the model knows exactly how many tokens the bucket has. After a partition restart the model assumes a full
   * bucket, which may be too many until the bucket's key expires.
   */
  #isExact = true;

  override onEntry(state: PartitionState, _: bigint, isRestart: boolean): void {
    const { data, keyStart, keyEnd, timeMs } = state.entry;
    this.#tokens = isRestart ? CAPACITY : Math.min(CAPACITY, this.#tokens + (timeMs - this.#timeMs) * TOKENS_PER_MS);
    this.#timeMs = timeMs;
    this.#isExact = valueIn(state, KEY_BYTES) === null || (this.#isExact && !isRestart);
    if (isRestart) this.#blockedUntilMs = 0;
    else if (writtenBy(state, KEY_BYTES) === null) {
      if (state.status === ApplyStatus.refused && KEY_BYTES.equals(data.subarray(keyStart, keyEnd)))
        this.#onConsume(readU48(data, keyEnd + RATE_COST), false);
    } else if (rateActionOf(data, keyEnd) === RateAction.take)
      this.#onConsume(readU48(data, keyEnd + RATE_COST), state.status !== ApplyStatus.refused);
    else {
      this.#blockedUntilMs = Math.max(this.#blockedUntilMs, timeMs + state.entry.span);
      // A block rounds the time until the bucket is full up to a millisecond.
      this.#tokens = CAPACITY - Math.ceil((CAPACITY - this.#tokens) / TOKENS_PER_MS) * TOKENS_PER_MS;
    }
  }

  #onConsume(cost: number, allowed: boolean): void {
    const blockedMs = Math.max(0, this.#blockedUntilMs - this.#timeMs);
    const fits = blockedMs === 0 && cost <= this.#tokens;
    const text = `a call with the cost ${cost} found ${this.#tokens} tokens and a block of ${blockedMs} ms`;
    if (allowed && !fits) this.#fail('bucket exceeded', text);
    if (!allowed && fits && this.#isExact) this.#fail('denied despite enough tokens', text);
    if (this.#outcomes.has(cost)) this.#fail('call applied twice', text);
    this.#outcomes.set(cost, { position: this.#outcomes.size, allowed });
    if (allowed) this.#tokens -= cost;
  }

  async step(side: SideClient): Promise<void> {
    const durationMs = 1 + side.random.below(BLOCK_MS_MAX);
    const block = chance(side.random, 0.15) ? side.attempt('bucket', limiterOf(side).block(ID, durationMs)) : null;
    const burst = Array.from({ length: 1 + side.random.below(BURST_MAX) }, () => this.#consume(side));
    const positions = (await Promise.all(burst)).filter((position) => typeof position === 'number');
    await block;
    if (positions.some((position, index) => position < (positions[index - 1] ?? 0)))
      this.#fail('calls out of order', `the pipelined calls of ${side.name} have the positions ${positions}`);
  }

  probe(side: SideClient): Promise<unknown> {
    return this.#consume(side);
  }

  /** Takes tokens from the bucket. Returns the call's position in the commit order, or the call's error. */
  async #consume(side: SideClient): Promise<number | KeyvalError> {
    const cost = this.#nextCost++;
    const result = await side.attempt<RateLimitResult>('bucket', limiterOf(side).consume(ID, { cost }));
    if (result instanceof KeyvalError) return result;
    const outcome = this.#outcomes.get(cost);
    if (outcome?.allowed !== result.allowed)
      this.#fail('wrong reply', `the reply is ${formatValue(result)}, but the log has ${formatValue(outcome ?? null)}`);
    return outcome?.position ?? 0;
  }

  #fail(rule: string, text: string): void {
    this.world.fail(`C27: ${rule}`, `in a bucket of ${CAPACITY} tokens, ${text}`);
  }
}

function limiterOf({ client }: SideClient): RateLimiter {
  return client.rateLimiter(NAME, { algorithm: 'token-bucket', limit: TOKENS_PER_MS, windowMs: 1, capacity: CAPACITY });
}
