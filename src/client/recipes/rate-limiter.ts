/** Implements `rateLimiter`: one counter per ID, with a maximum and a TTL (C27). */
import { number, OptionTable } from '../../base/option-table.ts';
import type { KeyvalError } from '../../errors.ts';
import { defineInspect } from '../input/inspect.ts';
import { type RequestOptions, requestKinds, validateOptions } from '../input/request-options.ts';
import { withoutIndex } from '../transactions/operations.ts';
import { counterKey, DURATION_MS_MAX, requireInteger, requireName } from './names.ts';
import type { TextView } from './text-view.ts';

/** The options of `rateLimiter`. */
export interface RateLimiterOptions {
  /** How much each ID may consume per window. */
  readonly limit: number;
  /** The length of a window in milliseconds. The window of an ID starts with its first call. */
  readonly windowMs: number;
}

/** The options of `RateLimiter.consume`. */
export interface ConsumeOptions extends RequestOptions {
  /** How much the call consumes, from 1 to the limit. The default is 1. */
  readonly cost?: number;
}

/** The result of `RateLimiter.consume`. */
export interface RateLimitResult {
  /** Whether the call is within the limit. A denied call consumes nothing. */
  readonly allowed: boolean;
  /** How much the ID may still consume in its current window. */
  readonly remaining: number;
  /** For a denied call, the milliseconds until the window ends, which is at least 1. It is 0 for an allowed call. */
  readonly retryAfterMs: number;
}

const limiterTable = new OptionTable<RateLimiterOptions>('rateLimiter', { limit: number, windowMs: number });
const consumeTable = new OptionTable<ConsumeOptions>('rateLimiter.consume', { ...requestKinds, cost: number });
const resetTable = new OptionTable<RequestOptions>('rateLimiter.reset', requestKinds);

/**
 * A fixed-window rate limiter that all clients of the cluster share. It does not use the clients' clocks.
 * @example
 * ```ts
 * const logins = kv.rateLimiter('logins', { limit: 5, windowMs: 60_000 });
 * if (!(await logins.consume('ada')).allowed) throw new Error('too many attempts');
 * ```
 */
export class RateLimiter {
  /** The name of the rate limiter, which is the prefix of its keys. */
  readonly name: string;
  /** How much each ID may consume per window. */
  readonly limit: number;
  /** The length of a window in milliseconds. */
  readonly windowMs: number;
  readonly #view: TextView;

  /** @internal Applications call `Client.rateLimiter`. */
  constructor(view: TextView, name: string, options: RateLimiterOptions) {
    requireName('rateLimiter', name);
    validateOptions(limiterTable, options);
    requireInteger('rateLimiter', 'limit', options?.limit, Number.MAX_SAFE_INTEGER);
    requireInteger('rateLimiter', 'windowMs', options.windowMs, DURATION_MS_MAX);
    this.#view = view;
    this.name = name;
    this.limit = options.limit;
    this.windowMs = options.windowMs;
  }

  /**
   * Counts a call for `id`, which may be any string, unless that would exceed the limit. It never waits for a window.
   * @throws KeyvalError KV_USAGE if `cost` is out of range; KV_BAD_KEY if the ID is too long for a key; KV_VERSION if the
   *   cluster has an old member; the errors of `Client.incr`.
   * @example
   * ```ts
   * const { allowed, retryAfterMs } = await kv.rateLimiter('api', { limit: 100, windowMs: 1000 }).consume('10.0.0.7');
   * if (!allowed) console.log('try again in', retryAfterMs, 'ms');
   * ```
   */
  async consume(id: string, options: ConsumeOptions = {}): Promise<RateLimitResult> {
    validateOptions(consumeTable, options);
    const { cost = 1, ...request } = options;
    const { limit, windowMs } = this;
    requireInteger('rateLimiter.consume', 'cost', cost, limit);
    const key = counterKey(this.name, id);
    try {
      const { sum } = await this.#view.atomic([{ incr: key, by: cost, max: limit, ttlMs: windowMs }], request);
      return { allowed: true, remaining: limit - Number(sum), retryAfterMs: 0 };
    } catch (error) {
      if ((error as KeyvalError).code !== 'KV_CONFLICT') throw withoutIndex(error);
    }
    const counter = await this.#view.getEntry(key, request);
    const retryAfterMs = counter === null ? 1 : Math.max(1, Math.ceil(counter.ttlMs ?? windowMs));
    return { allowed: false, remaining: Math.max(0, limit - Number(counter?.value ?? 0)), retryAfterMs };
  }

  /**
   * Deletes the counter of `id`, so that its next call starts a new window.
   * @throws KeyvalError the errors of `Client.delete`.
   * @example
   * ```ts
   * await kv.rateLimiter('logins', { limit: 5, windowMs: 60_000 }).reset('ada');
   * ```
   */
  async reset(id: string, options: RequestOptions = {}): Promise<void> {
    validateOptions(resetTable, options);
    await this.#view.delete(counterKey(this.name, id), options);
  }
}

defineInspect(RateLimiter, ({ name, limit, windowMs }) => ({ name, limit, windowMs }));
