/** Validates the `nearCache` option of `connect` and applies its defaults. */
import { number, OptionTable } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import { validateOptions } from './request-options.ts';

/** The limits of the near cache, which caches frequently read keys inside the client's process. */
export interface NearCacheOptions {
  /** The maximum number of cached keys, up to 1,000,000. The default is 10,000. The cache also never exceeds 64 MiB. */
  readonly keys?: number;
  /**
   * The maximum age of a cached value, in milliseconds. The nodes' `--hot-copy` setting is both the default and the
   * upper limit.
   */
  readonly maxAgeMs?: number;
}

export type NearCacheSettings = Required<NearCacheOptions>;

const KEYS_MAX = 1_000_000;
const table: OptionTable<NearCacheOptions> = new OptionTable('connect, nearCache', { keys: number, maxAgeMs: number });

/**
 * Returns the near cache settings, or null if the cache is disabled.
 * @throws KeyvalError KV_USAGE if an option is invalid.
 */
export function nearCacheOf(given: boolean | NearCacheOptions = false): NearCacheSettings | null {
  if (given === false) return null;
  const options = given === true ? {} : given;
  validateOptions(table, options);
  const { keys = 10_000, maxAgeMs = Number.POSITIVE_INFINITY } = options;
  if (!Number.isInteger(keys) || keys < 1 || keys > KEYS_MAX)
    throw new KeyvalError('KV_USAGE', `nearCache.keys must be an integer from 1 to ${KEYS_MAX}, got ${keys}`);
  if (!(maxAgeMs >= 1)) throw new KeyvalError('KV_USAGE', `nearCache.maxAgeMs must be 1 or more, got ${maxAgeMs}`);
  return { keys, maxAgeMs: Math.floor(maxAgeMs) };
}
