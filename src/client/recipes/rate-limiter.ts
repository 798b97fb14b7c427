/** Implements `rateLimiter`. Each ID has one key with a TTL, which holds a counter or a token bucket (C27). */
import { readBigU64 } from '../../base/bytes.ts';
import { describeValue, flag, number, OptionTable, text } from '../../base/option-table.ts';
import { KeyvalError, usage, withKey } from '../../errors.ts';
import { DONE_EPOCH, DONE_OUTCOME, DONE_PAYLOAD, DoneOutcome } from '../../protocol/client-codec.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import { ATOM, RATE, RSRV } from '../../protocol/opcode.ts';
import { ReservationAction, reservationPayload } from '../../protocol/reservation-codec.ts';
import {
  type BucketShape,
  isCountable,
  RATE_FIELD_MAX,
  RateAction,
  ratePayload,
  TokenBucket,
} from '../../protocol/token-bucket.ts';
import type { Entry } from '../connection/reply-decoders.ts';
import { stringCodec } from '../input/codecs.ts';
import { defineInspect } from '../input/inspect.ts';
import { formatKey } from '../input/key-in-errors.ts';
import {
  bucketKey,
  counterKey,
  DURATION_MS_MAX,
  requireInteger,
  requireName,
  statePrefix,
} from '../input/recipe-names.ts';
import { type RequestOptions, requestKinds, validateOptions } from '../input/request-options.ts';
import { encodeSteps, stepsOf, withoutIndex } from '../transactions/operations.ts';
import { formatReceipt, NONCE_BYTES, parseReceipt, receiptKey, roundKey } from './receipts.ts';
import type { StateView } from './state-view.ts';

/** The options of `rateLimiter`. */
export interface RateLimiterOptions {
  /** How much each ID may consume per window. A token bucket gains this many tokens, evenly, during each window. */
  readonly limit: number;
  /** The length of a window in milliseconds. The fixed window of an ID starts with its first call. */
  readonly windowMs: number;
  /** The default is 'fixed-window'. */
  readonly algorithm?: 'fixed-window' | 'token-bucket';
  /** The number of tokens in a full bucket, which is the largest burst. The default is `limit`. */
  readonly capacity?: number;
  /** Whether calls fail immediately during an outage. A call can override it. The default is the client's option. */
  readonly failFast?: boolean;
}

/** The options of `RateLimiter.settle`. */
export interface SettleOptions extends RequestOptions {
  /** Adds `resetAfterMs` to the result, for the `RateLimit` headers. This can cost one more read. */
  readonly withResetTime?: boolean;
}

/** The options of `RateLimiter.consume`, `RateLimiter.reserve` and `RateLimiter.peek`. */
export interface ConsumeOptions extends SettleOptions {
  /** How much the call consumes, from 1 to the limiter's capacity. The default is 1. */
  readonly cost?: number;
}

/** The result of `RateLimiter.consume` and `RateLimiter.peek`. */
export interface RateLimitResult {
  /** Whether the call is within the limit. A denied call consumes nothing. */
  readonly allowed: boolean;
  /** How much the ID may still consume now. It is 0 while the ID is blocked. */
  readonly remaining: number;
  /**
   * For a denied call, the milliseconds until a call with the same cost can be allowed, which is at least 1. It is 0 for
   * an allowed call.
   */
  readonly retryAfterMs: number;
  /**
   * With `withResetTime`, the milliseconds until the ID has its full allowance again, because its window and any block
   * have ended or its bucket is full. It is at least `retryAfterMs`.
   */
  readonly resetAfterMs?: number;
}

/** The result of `RateLimiter.reserve`. */
export interface RateReservation extends RateLimitResult {
  /** The text to pass to `settle`, in any process, or null if the call is denied. */
  readonly receipt: string | null;
}

/** The result of `RateLimiter.settle`. */
export interface RateSettlement {
  /** False if the call changed nothing, because the receipt was already settled or has expired. */
  readonly settled: boolean;
  /** How much the ID may still consume now. It is 0 while the ID is blocked or in debt. */
  readonly remaining: number;
  /** With `withResetTime`, the milliseconds until the ID has its full allowance again. */
  readonly resetAfterMs?: number;
}

// The compiler compares a test double with an overloaded method by replacing `T` with `any`. Both of these types are
// then `unknown`, so a double need only return the plain result. It infers the double's parameters only if all overloads
// have the same type parameters, which is why the plain ones have an unused `_T`.

/** Makes `resetAfterMs` required in a result if `T`, the type of the option `withResetTime`, is `true`. */
export type ResetTime<T> = T extends true ? { readonly resetAfterMs: number } : unknown;

/** Lets a check of a reservation's `allowed` narrow the type of its `receipt`. */
export type ReceiptIfAllowed<T = boolean> = T extends boolean
  ? { readonly allowed: true; readonly receipt: string } | { readonly allowed: false; readonly receipt: null }
  : unknown;

const limiterTable = new OptionTable<RateLimiterOptions>('rateLimiter', {
  limit: number,
  windowMs: number,
  algorithm: text,
  capacity: number,
  failFast: flag,
});
const settleKinds = { ...requestKinds, withResetTime: flag };
const consumeTable = new OptionTable<ConsumeOptions>('rateLimiter.consume', { ...settleKinds, cost: number });
const reserveTable = new OptionTable<ConsumeOptions>('rateLimiter.reserve', { ...settleKinds, cost: number });
const settleTable = new OptionTable<SettleOptions>('rateLimiter.settle', settleKinds);
const peekTable = new OptionTable<ConsumeOptions>('rateLimiter.peek', { ...settleKinds, cost: number });
const blockTable = new OptionTable<RequestOptions>('rateLimiter.block', requestKinds);
const resetTable = new OptionTable<RequestOptions>('rateLimiter.reset', requestKinds);

/**
 * A rate limiter that all clients of the cluster share, with fixed windows or token buckets. It does not use the
 * clients' clocks.
 * @example
 * ```ts
 * const logins = kv.rateLimiter('logins', { limit: 5, windowMs: 60_000 });
 * if (!(await logins.consume('ada')).allowed) throw new Error('too many attempts');
 * ```
 */
export class RateLimiter {
  /** The name of the rate limiter, which is the prefix of its keys. */
  readonly name: string;
  /** How much each ID may consume per window, or how many tokens its bucket gains per window. */
  readonly limit: number;
  /** The length of a window in milliseconds. */
  readonly windowMs: number;
  /** How the calls of an ID are counted. */
  readonly algorithm: 'fixed-window' | 'token-bucket';
  /** The most that an ID can consume at one instant. For a fixed window, it equals `limit`. */
  readonly capacity: number;
  /** The full name. Unlike `name`, it includes the prefix of a namespace. */
  readonly #fullName: string;
  readonly #view: StateView;
  readonly #failFast: boolean | undefined;
  /** Null for a fixed window. */
  readonly #bucket: BucketShape | null;

  /** @internal Applications call `Client.rateLimiter`. */
  constructor(view: StateView, name: string, options: RateLimiterOptions, relativeName: string = name) {
    requireName('rateLimiter', name);
    validateOptions(limiterTable, options);
    requireInteger('rateLimiter', 'limit', options?.limit, Number.MAX_SAFE_INTEGER);
    requireInteger('rateLimiter', 'windowMs', options.windowMs, DURATION_MS_MAX);
    this.#view = view;
    this.#failFast = options.failFast;
    this.#bucket = bucketShapeOf(options);
    this.name = relativeName;
    this.#fullName = name;
    this.limit = options.limit;
    this.windowMs = options.windowMs;
    this.algorithm = options.algorithm ?? 'fixed-window';
    this.capacity = options.capacity ?? options.limit;
  }

  /**
   * Counts a call for `id`, which may be any string, unless that would exceed the limit. It never waits for capacity.
   * @throws KeyvalError KV_USAGE if `cost` is out of range; KV_BAD_KEY if the ID is too long for a key; the errors of
   *   `Client.incr`.
   * @example
   * ```ts
   * const { allowed, retryAfterMs } = await kv.rateLimiter('api', { limit: 100, windowMs: 1000 }).consume('10.0.0.7');
   * if (!allowed) console.log('try again in', retryAfterMs, 'ms');
   * ```
   */
  consume<T extends boolean = false>(
    id: string,
    options?: ConsumeOptions & { readonly withResetTime?: T },
  ): Promise<RateLimitResult & ResetTime<T>>;
  consume<_T extends boolean = false>(id: string, options?: ConsumeOptions): Promise<RateLimitResult>;
  async consume(id: string, options: ConsumeOptions = {}): Promise<RateLimitResult> {
    validateOptions(consumeTable, options);
    const { cost = 1, withResetTime, ...request } = this.#withDefaults(options);
    const { limit, windowMs } = this;
    requireInteger('rateLimiter.consume', 'cost', cost, this.capacity);
    const key = this.#keyOf(id);
    const complete = withResetTime ? this.#resetTimeAdder(key, request) : null;
    if (this.#bucket !== null) {
      const sent = this.#send(key, ratePayload(RateAction.take, this.#bucket, cost), 0, request);
      return complete === null ? sent : sent.then(complete);
    }
    try {
      const { sum } = await this.#view.atomic([{ incr: key, by: cost, max: limit, ttlMs: windowMs }], request);
      const result = { allowed: true, remaining: limit - Number(sum), retryAfterMs: 0 };
      return complete?.(result) ?? result;
    } catch (error) {
      if ((error as KeyvalError).code !== 'KV_CONFLICT') throw withKey(withoutIndex(error), key);
    }
    // The window may have ended since the denial.
    const counter = await this.#view.getEntryUnordered(key, request);
    const { remaining, retryAfterMs } = this.#evaluate(key, counter, cost);
    const denial = { allowed: false, remaining, retryAfterMs: Math.max(1, retryAfterMs) };
    return withResetTime ? this.#addResetTime(denial, key, counter) : denial;
  }

  /**
   * Consumes an estimated cost like `consume`, and returns a receipt with which `settle` corrects it. Settle every
   * receipt, because the cluster stores it until then, or until an hour after its window.
   * @throws KeyvalError the errors of `consume`.
   * @example
   * ```ts
   * const tokens = kv.rateLimiter('tokens', { limit: 100_000, windowMs: 60_000 });
   * const { allowed, receipt, retryAfterMs } = await tokens.reserve('ada', { cost: 4000 });
   * if (allowed) await tokens.settle(receipt, 1250);
   * else console.log('try again in', retryAfterMs, 'ms');
   * ```
   */
  reserve<T extends boolean = false>(
    id: string,
    options?: ConsumeOptions & { readonly withResetTime?: T },
  ): Promise<RateReservation & ReceiptIfAllowed<T> & ResetTime<T>>;
  // A call such as `limiter[action](id)` needs a signature that `reserve` shares with `consume` and `peek`.
  reserve<_T extends boolean = false>(id: string, options?: ConsumeOptions): Promise<RateLimitResult>;
  reserve<_T extends boolean = false>(id: string, options?: ConsumeOptions): Promise<RateReservation>;
  async reserve(id: string, options: ConsumeOptions = {}): Promise<RateReservation> {
    validateOptions(reserveTable, options);
    const { cost = 1, withResetTime, ...request } = this.#withDefaults(options);
    requireInteger('rateLimiter.reserve', 'cost', cost, this.capacity);
    const key = this.#keyOf(id);
    const bytes = Buffer.alloc(NONCE_BYTES);
    this.#view.dispatcher.ports.random.fill(bytes);
    const nonce = bytes.toString('hex');
    const sent = this.#sendReservation(ReservationAction.reserve, key, nonce, cost, request);
    const result = await (withResetTime ? sent.then(this.#resetTimeAdder(key, request)) : sent);
    return { ...result, receipt: result.allowed ? formatReceipt(key, nonce) : null };
  }

  /**
   * Replaces the estimate of a reservation with the real `cost`, which may be 0. A higher cost is charged even beyond
   * the limit. A lower one is refunded, unless the window has ended, the bucket has refilled or the ID was reset. Only
   * the first settlement of a receipt counts, so the call is safe to repeat after any error.
   * @throws KeyvalError KV_USAGE if `cost` is out of range, or the receipt is damaged or from another limiter; the
   *   errors of `reserve`.
   * @example
   * ```ts
   * const tokens = kv.rateLimiter('tokens', { limit: 100_000, windowMs: 60_000 });
   * const { receipt } = await tokens.reserve('ada', { cost: 4000 });
   * if (receipt !== null) await tokens.settle(receipt, 1250);
   * ```
   */
  settle<T extends boolean = false>(
    receipt: string,
    cost: number,
    options?: SettleOptions & { readonly withResetTime?: T },
  ): Promise<RateSettlement & ResetTime<T>>;
  settle<_T extends boolean = false>(receipt: string, cost: number, options?: SettleOptions): Promise<RateSettlement>;
  async settle(receipt: string, cost: number, options: SettleOptions = {}): Promise<RateSettlement> {
    validateOptions(settleTable, options);
    const { key, nonce } = parseReceipt(
      statePrefix(this.#fullName, this.#bucket === null ? 'rate' : 'bucket'),
      receipt,
    );
    if (!Number.isSafeInteger(cost) || cost < 0)
      throw usage(
        `rateLimiter.settle: cost must be an integer of at least 0, got ${describeValue(cost)}; call settle(receipt, 300), for example`,
      );
    const { withResetTime, ...request } = this.#withDefaults(options);
    const sent = this.#sendReservation(ReservationAction.settle, key, nonce, cost, request);
    const result = await (withResetTime ? sent.then(this.#resetTimeAdder(key, request)) : sent);
    const { allowed, retryAfterMs: _, ...allowance } = result;
    return { settled: allowed, ...allowance };
  }

  /**
   * Returns whether a call for `id` would be allowed now and how much remains, without consuming anything. It is a read,
   * so concurrent callers can all see the same last token; only `consume` enforces the limit.
   * @throws KeyvalError KV_USAGE if `cost` is out of range; the errors of `Client.get`.
   * @example
   * ```ts
   * const { remaining } = await kv.rateLimiter('logins', { limit: 5, windowMs: 60_000 }).peek('ada');
   * ```
   */
  peek<T extends boolean = false>(
    id: string,
    options?: ConsumeOptions & { readonly withResetTime?: T },
  ): Promise<RateLimitResult & ResetTime<T>>;
  peek<_T extends boolean = false>(id: string, options?: ConsumeOptions): Promise<RateLimitResult>;
  async peek(id: string, options: ConsumeOptions = {}): Promise<RateLimitResult> {
    validateOptions(peekTable, options);
    const { cost = 1, withResetTime, ...request } = this.#withDefaults(options);
    requireInteger('rateLimiter.peek', 'cost', cost, this.capacity);
    const key = this.#keyOf(id);
    const entry = await this.#view.getEntry(key, request);
    const result = this.#evaluate(key, entry, cost);
    return withResetTime ? this.#addResetTime(result, key, entry) : result;
  }

  /**
   * Denies every call for `id` for the next `durationMs`, or until `reset`. It shortens neither an earlier block nor a
   * window that is used up. A token bucket refills during the block, and a fixed window starts anew after it.
   * @throws KeyvalError KV_USAGE unless `durationMs` is a positive integer of at most ten years; the errors of
   *   `Client.incr`.
   * @example
   * ```ts
   * await kv.rateLimiter('logins', { limit: 5, windowMs: 60_000 }).block('ada', 3_600_000);
   * ```
   */
  async block(id: string, durationMs: number, options: RequestOptions = {}): Promise<void> {
    requireInteger('rateLimiter.block', 'durationMs', durationMs, DURATION_MS_MAX);
    validateOptions(blockTable, options);
    const limit = Math.min(this.limit, RATE_FIELD_MAX);
    const payload =
      this.#bucket === null
        ? ratePayload(RateAction.blockWindow, { capacity: limit, refill: limit, periodMs: 1 }, 1)
        : ratePayload(RateAction.blockBucket, this.#bucket, 1);
    await this.#send(this.#keyOf(id), payload, durationMs, this.#withDefaults(options));
  }

  /**
   * Forgets the calls and any block of `id`, so that its next call starts a new window or finds a full bucket. Its earlier
   * receipts then refund nothing.
   * @throws KeyvalError the errors of `Client.delete`.
   * @example
   * ```ts
   * await kv.rateLimiter('logins', { limit: 5, windowMs: 60_000 }).reset('ada');
   * ```
   */
  async reset(id: string, options: RequestOptions = {}): Promise<void> {
    validateOptions(resetTable, options);
    const [key, request] = [this.#keyOf(id), this.#withDefaults(options)];
    const round = roundKey(key);
    // The length of a key, or a user's permissions, can allow the limiter's key but no reservations.
    if (Buffer.byteLength(round) > KEY_BYTES_MAX) return void (await this.#view.delete(key, request));
    // The second request must also precede this client's later calls for the ID.
    const position = this.#view.dispatcher.order.reserve([key, round]);
    try {
      if (!(await position.run(() => this.#deleteWithRound(key, round, request))))
        await position.run(() => this.#view.delete(key, request));
    } finally {
      position.release();
    }
  }

  /**
   * Deletes both keys in one log entry, so that no other call sees only one of them. `atomic` would reject them, because
   * they share a slot but no hash tag. Returns false if the request is rejected without deleting either.
   */
  async #deleteWithRound(key: string, round: string, options: RequestOptions): Promise<boolean> {
    const payload = encodeSteps(stepsOf([{ delete: key }, { delete: round }], stringCodec));
    try {
      return (await this.#view.rate(ATOM, key, payload, 0, options))[DONE_OUTCOME] === DoneOutcome.applied;
    } catch (error) {
      if ((error as KeyvalError).code === 'KV_FORBIDDEN') return false;
      throw withKey(error, key);
    }
  }

  #withDefaults(options: ConsumeOptions): ConsumeOptions {
    return { ...options, failFast: options.failFast ?? this.#failFast };
  }

  #keyOf(id: string): string {
    return this.#bucket === null ? counterKey(this.#fullName, id) : bucketKey(this.#fullName, id);
  }

  /** Returns what `peek` reports for the ID's stored counter or bucket. */
  #evaluate(key: string, entry: Entry<string> | null, cost: number): RateLimitResult {
    if (this.#bucket === null) return this.#evaluateCounter(key, entry, cost);
    const bucket = new TokenBucket().reset(this.capacity, this.#bucket.refill, this.#bucket.periodMs);
    const value = Buffer.from(entry?.value ?? '');
    if (entry !== null && !bucket.read(value, 0, value.length, entry.ttlMs ?? 0)) throw foreignValueError(key);
    const { remaining } = bucket;
    const retryAfterMs = bucket.peekWaitMs(cost);
    return { allowed: retryAfterMs === 0, remaining, retryAfterMs };
  }

  /** Adds `resetAfterMs` to a result, from an entry that was read no earlier than the result was decided. */
  #addResetTime(result: RateLimitResult, key: string, entry: Entry<string> | null): RateLimitResult {
    const { remaining, retryAfterMs: fullInMs } = this.#evaluate(key, entry, this.capacity);
    // A window that has ended meanwhile must not have its count reported with the end of the next one.
    const latest = Math.max(result.remaining, remaining);
    return { ...result, remaining: latest, resetAfterMs: Math.max(result.retryAfterMs, fullInMs) };
  }

  /**
   * Returns a function that reads the ID's state after a write that starts now, and adds `resetAfterMs` to the write's
   * result. Both requests share the call's timeout. The function never rejects, because the caller must learn that its
   * call has counted. Without the state, it assumes a complete window, or the time to refill the missing tokens.
   */
  #resetTimeAdder(key: string, options: RequestOptions): (result: RateLimitResult) => Promise<RateLimitResult> {
    const { clock } = this.#view.dispatcher.ports;
    const deadlineMs = clock.monotonicMs() + (options.timeoutMs ?? this.#view.timeoutMs);
    return async (result) => {
      try {
        const timeoutMs = Math.max(1, deadlineMs - clock.monotonicMs());
        return this.#addResetTime(result, key, await this.#view.getEntryUnordered(key, { ...options, timeoutMs }));
      } catch {
        const windows = this.#bucket === null ? 1 : (this.capacity - result.remaining) / this.limit;
        return { ...result, resetAfterMs: Math.max(result.retryAfterMs, Math.ceil(windows * this.windowMs)) };
      }
    };
  }

  #evaluateCounter(key: string, counter: Entry<string> | null, cost: number): RateLimitResult {
    if (counter !== null && !/^-?\d+$/.test(counter.value)) throw foreignValueError(key);
    const remaining = Math.max(0, this.limit - Number(counter?.value ?? 0));
    if (cost <= remaining) return { allowed: true, remaining, retryAfterMs: 0 };
    return { allowed: false, remaining, retryAfterMs: Math.max(1, Math.ceil(counter?.ttlMs ?? this.windowMs)) };
  }

  async #sendReservation(
    action: number,
    key: string,
    nonce: string,
    cost: number,
    options: RequestOptions,
  ): Promise<RateLimitResult> {
    const keys = [key, roundKey(key), receiptKey(key, nonce)];
    const excess = keys.reduce((most, one) => Math.max(most, Buffer.byteLength(one)), 0) - KEY_BYTES_MAX;
    if (excess > 0)
      throw new KeyvalError(
        'KV_BAD_KEY',
        `rateLimiter: the ID is ${excess} bytes too long for a receipt's key; shorten it`,
      );
    const shape = this.#bucket ?? { capacity: this.limit, refill: 0, periodMs: this.windowMs };
    const payload = reservationPayload(action, this.#bucket !== null, shape, cost, keys);
    try {
      return resultOf(await this.#view.rate(RSRV, key, payload, 0, options));
    } catch (error) {
      throw (error as KeyvalError).code === 'KV_NOT_INTEGER' ? foreignValueError(key) : withKey(error, key);
    }
  }

  async #send(key: string, payload: Uint8Array, span: number, options: RequestOptions): Promise<RateLimitResult> {
    try {
      return resultOf(await this.#view.rate(RATE, key, payload, span, options));
    } catch (error) {
      throw (error as KeyvalError).code === 'KV_NOT_INTEGER' ? foreignValueError(key) : error;
    }
  }
}

defineInspect(RateLimiter, ({ name, algorithm, limit, windowMs, capacity }) => ({
  name,
  limit,
  windowMs,
  ...(algorithm === 'token-bucket' && { algorithm, capacity }),
}));

/**
 * Returns the shape of a limiter's token buckets, with the rate in lowest terms, or null if it has fixed windows.
 * @throws KeyvalError KV_USAGE if `algorithm` or `capacity` is invalid.
 */
function bucketShapeOf(options: RateLimiterOptions): BucketShape | null {
  const { algorithm = 'fixed-window', limit, windowMs, capacity = limit } = options;
  const invalid = (problem: string): KeyvalError => usage(`rateLimiter: ${problem}`);
  if (algorithm === 'fixed-window') {
    if (options.capacity === undefined) return null;
    throw invalid("a fixed window has no capacity; add algorithm: 'token-bucket', or remove capacity");
  }
  if (algorithm !== 'token-bucket')
    throw invalid(`algorithm must be 'fixed-window' or 'token-bucket', got ${describeValue(algorithm)}`);
  requireInteger('rateLimiter', 'capacity', capacity, RATE_FIELD_MAX);
  const divisor = greatestCommonDivisor(limit, windowMs);
  const shape = { capacity, refill: limit / divisor, periodMs: windowMs / divisor };
  const bucket = `a bucket of ${capacity} tokens that gains ${limit} per ${windowMs} ms`;
  if ((capacity / limit) * windowMs > DURATION_MS_MAX)
    throw invalid(`${bucket} takes more than ten years to fill; lower capacity or raise limit`);
  if (isCountable(capacity, shape.refill, shape.periodMs)) return shape;
  throw invalid(`${bucket} is too large to count exactly; use round numbers, a shorter window or larger tokens`);
}

function resultOf(reply: Uint8Array): RateLimitResult {
  const allowed = reply[DONE_OUTCOME] === DoneOutcome.applied;
  const retryAfterMs = allowed ? 0 : Number(readBigU64(reply, DONE_EPOCH));
  return { allowed, remaining: Number(readBigU64(reply, DONE_PAYLOAD)), retryAfterMs };
}

function greatestCommonDivisor(a: number, b: number): number {
  return b === 0 ? a : greatestCommonDivisor(b, a % b);
}

function foreignValueError(key: string): KeyvalError {
  const problem = `the key ${formatKey(key)} has a value that no rate limiter wrote`;
  return new KeyvalError('KV_NOT_INTEGER', `${problem}; call reset, or give the limiter another name`);
}
