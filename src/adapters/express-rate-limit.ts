/** The entry point `keyval/express-rate-limit`: a store of fixed-window counters for express-rate-limit. */
import { describeValue, OptionTable, text } from '../base/option-table.ts';
import { TTL_MS_MAX } from '../client/input/codecs.ts';
import { type ConnectionOptions, connectionKinds } from '../client/input/options.ts';
import { validateOptions } from '../client/input/request-options.ts';
import { isOutage } from '../client/requests/error-classification.ts';
import { type KeyvalError, usage } from '../errors.ts';
import { KEEP_SUFFIX } from '../protocol/limits.ts';
import { type AnyClient, type ClusterUrl, Connection } from './connection.ts';
import { KeySpace, normalizePrefix, toNumber } from './key-space.ts';

/** The options of {@link KeyvalRateLimitStore}. With a URL, it also accepts the options of `connect`. */
export interface KeyvalRateLimitStoreOptions extends ConnectionOptions {
  /**
   * The start of the store's keys. A slash is appended if it is missing. The default is `rate-limit/`. Limiters with the
   * same prefix share their counters.
   */
  readonly prefix?: string;
}

/** The state of one counter. */
export interface RateLimitHits {
  /** The number of hits in the current window. */
  totalHits: number;
  /** When the window ends, on this machine's clock. */
  resetTime: Date | undefined;
}

const ADAPTER = 'KeyvalRateLimitStore';
const table = new OptionTable<KeyvalRateLimitStoreOptions>(ADAPTER, { prefix: text, ...connectionKinds });

/**
 * Counts the hits of one rate limiter across all processes. A window is the TTL of its counter, so it starts with the
 * first hit and does not depend on the clocks of the processes. Counters are never evicted.
 * @example
 * ```ts
 * app.use(rateLimit({ store: new KeyvalRateLimitStore(kv), windowMs: 60_000, limit: 100 }));
 * ```
 */
export class KeyvalRateLimitStore {
  /** Tells express-rate-limit that other instances see the same counters. */
  readonly localKeys: boolean = false;
  /** The start of the store's keys, by which express-rate-limit detects that a request is counted twice. */
  readonly prefix: string;
  readonly #connection: Connection;
  readonly #keys: KeySpace;
  #windowMs: unknown = undefined;

  /**
   * @param target A client, or the URL of a cluster to which the store connects on first use.
   * @throws KeyvalError KV_USAGE if an argument is invalid.
   */
  constructor(target: AnyClient | ClusterUrl, options: KeyvalRateLimitStoreOptions = {}) {
    validateOptions(table, options);
    this.#connection = new Connection(ADAPTER, target, options);
    this.prefix = normalizePrefix(ADAPTER, options.prefix ?? 'rate-limit/');
    this.#keys = new KeySpace(this.prefix, KEEP_SUFFIX);
  }

  /** Sets the length of a window. express-rate-limit 6 and later call it with the limiter's options. */
  init(options: { readonly windowMs: number }): void {
    this.#windowMs = options.windowMs;
  }

  /** Returns the counter, or undefined if the key has no current window. */
  async get(key: string): Promise<RateLimitHits | undefined> {
    const entry = await (await this.#connection.open()).getEntry(this.#keys.keyOf(key));
    return entry === null ? undefined : { totalHits: Number(entry.value), resetTime: resetTimeOf(entry.ttlMs) };
  }

  /**
   * Atomically counts a hit, and starts a window if the key has none.
   * @throws KeyvalError KV_USAGE if `init` has not been called with a number.
   */
  async increment(key: string): Promise<RateLimitHits> {
    // Even an endless window gets a TTL, because the standard headers require a reset time.
    const ttlMs = Math.min(toNumber(this.#windowMs), TTL_MS_MAX);
    if (Number.isNaN(ttlMs)) {
      const advice =
        'pass the store and windowMs to rateLimit(), and before express-rate-limit 6 also call store.init({ windowMs })';
      throw usage(`${ADAPTER}: windowMs must be a number, got ${describeValue(this.#windowMs)}; ${advice}`);
    }
    // As in the library's own store, a window without a length has ended before the next hit.
    if (ttlMs <= 0) return { totalHits: 1, resetTime: resetTimeOf(0) };
    const kv = await this.#connection.open();
    const counter = this.#keys.keyOf(key);
    const totalHits = Number(await kv.incr(counter, 1, { ttlMs }));
    // The reply to an increment has no TTL. If the counter is gone by now, its window has just ended.
    const entry = await kv.getEntryUnordered(counter);
    return { totalHits, resetTime: resetTimeOf(entry === null ? 0 : entry.ttlMs) };
  }

  /** @internal The form of `increment` that express-rate-limit 5 and earlier call. */
  incr(key: string, callback: (error: unknown, totalHits?: number, resetTime?: Date) => void): void {
    this.increment(key).then(({ totalHits, resetTime }) => callback(null, totalHits, resetTime), callback);
  }

  /**
   * Takes back a hit. It does nothing if the counter is 0 or its window has ended. In an outage, it emits a process
   * warning instead of rejecting, because older versions of express-rate-limit do not handle that rejection.
   */
  async decrement(key: string): Promise<void> {
    try {
      const kv = await this.#connection.open();
      // A missing key counts as 0, so the minimum also prevents the creation of a counter.
      await kv.atomic([{ incr: this.#keys.keyOf(key), by: -1, min: 0 }]);
    } catch (error) {
      if (isOutage(error)) process.emitWarning(error as KeyvalError);
      else if ((error as KeyvalError).code !== 'KV_CONFLICT') throw error;
    }
  }

  /** Deletes one counter. */
  async resetKey(key: string): Promise<void> {
    await (await this.#connection.open()).delete(this.#keys.keyOf(key));
  }

  /** Deletes all counters of this store. */
  async resetAll(): Promise<void> {
    await this.#keys.clear(await this.#connection.open());
  }

  /** Closes the client if the store opened it from a URL. */
  shutdown(): Promise<void> {
    return this.#connection.close();
  }
}

function resetTimeOf(ttlMs: number | null): Date | undefined {
  return ttlMs === null ? undefined : new Date(Date.now() + ttlMs);
}
