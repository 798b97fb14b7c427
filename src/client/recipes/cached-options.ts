/** The options of `cached`, and their validation. */
import { number, OptionTable } from '../../base/option-table.ts';
import { DURATION_MS_MAX, requireInteger } from '../input/recipe-names.ts';
import { type RequestOptions, requestKinds, validateOptions } from '../input/request-options.ts';

/** The options of `cached`. `failFast` is on by default, and `signal` ends only this caller's wait. */
export interface CachedOptions extends RequestOptions {
  /** How long a computed value is fresh, in milliseconds. */
  readonly ttlMs: number;
  /** How much longer the value is served while one caller refreshes it, in milliseconds. The default is 0. */
  readonly staleMs?: number;
  /** How long the entire call may take, in milliseconds. The default is 30,000, and the maximum one hour. */
  readonly waitMs?: number;
  /**
   * While the cluster is unavailable, the client serves a value that it read or computed within this many milliseconds,
   * unless the value has expired. It cannot see the invalidations of other clients meanwhile. The default is 0.
   */
  readonly fallbackMs?: number;
}

/** The options of a `cached` call whose computation returns `T`, so that `ttlMs` can depend on the result. */
export interface CachedOptionsFor<T> extends Omit<CachedOptions, 'ttlMs'> {
  /** How long a computed value is fresh, in milliseconds, or a function that derives this time from the result. */
  readonly ttlMs: number | ((result: T) => number);
}

/** @internal */
export interface CachedSettings {
  readonly ttlMs: CachedOptionsFor<never>['ttlMs'];
  readonly staleMs: number;
  readonly fallbackMs: number;
  readonly waitMs: number;
  /** How long a computation may take before another caller takes over. */
  readonly limitMs: number;
  readonly signal: AbortSignal | undefined;
}

/**
 * The default `waitMs`, and the minimum time limit of a computation. It outlasts the default lease of a process that
 * has crashed.
 */
const WAIT_MS = 30_000;
const WAIT_MS_MAX = 3_600_000;
const table = new OptionTable<CachedOptionsFor<never>>('cached', {
  ...requestKinds,
  ttlMs: {
    words: 'a number or a function',
    accepts: (value) => typeof value === 'number' || typeof value === 'function',
  },
  staleMs: number,
  waitMs: number,
  fallbackMs: number,
});

/** @internal Applies the defaults. Throws KV_USAGE if an option is invalid. */
export function cachedSettings(options: CachedOptionsFor<never>): CachedSettings {
  validateOptions(table, options);
  const given = options?.ttlMs;
  const ttlMs = typeof given === 'function' ? given : roundDuration('ttlMs', given);
  const { staleMs = 0, fallbackMs = 0, signal } = options;
  const waitMs = roundDuration('waitMs', options.waitMs ?? WAIT_MS, WAIT_MS_MAX);
  return {
    ttlMs,
    staleMs: staleMs === 0 ? 0 : roundDuration('a non-zero staleMs', staleMs),
    fallbackMs: fallbackMs === 0 ? 0 : roundDuration('a non-zero fallbackMs', fallbackMs),
    waitMs,
    limitMs: Math.max(waitMs, WAIT_MS),
    signal,
  };
}

/** @internal Returns the TTL of the key for a result. Throws KV_USAGE if the `ttlMs` function returns no duration. */
export function storedMsOf({ ttlMs, staleMs }: CachedSettings, result: unknown): number {
  if (typeof ttlMs === 'number') return staleMs + ttlMs;
  const ms: unknown = ttlMs(result as never);
  if (ms instanceof Promise) ms.catch(() => undefined);
  // A result that has already expired is stored as briefly as possible.
  return typeof ms === 'number' && ms <= 0 ? 1 : staleMs + roundDuration('the result of ttlMs', ms as number);
}

/** Rounds a duration up, because one with jitter is rarely an integer. Throws KV_USAGE if it is out of range. */
function roundDuration(name: string, ms: number, max: number = DURATION_MS_MAX): number {
  const rounded = typeof ms === 'number' && ms > 0 ? Math.ceil(ms) : ms;
  requireInteger('cached', name, rounded, max);
  return rounded;
}
