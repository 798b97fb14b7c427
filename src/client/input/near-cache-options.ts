/** The option `nearCache` of `connect`, checked and with its defaults. */
import { number, OptionTable } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import { mustFit } from './request-options.ts';

export interface NearCacheOptions {
  /** Most keys in it, up to 1,000,000; default 10,000. Keys and values take at most 64 MiB. */
  readonly keys?: number;
  /** How old a value may get, in whole milliseconds. Default, and at most: the nodes' --hot-copy. */
  readonly maxAgeMs?: number;
}

export type NearCacheSettings = Required<NearCacheOptions>;

const KEYS_MAX = 1_000_000;
const table: OptionTable<NearCacheOptions> = new OptionTable('connect, nearCache', { keys: number, maxAgeMs: number });

/** @throws KeyvalError KV_USAGE */
export function nearCacheOf(given: boolean | NearCacheOptions = false): NearCacheSettings | null {
  if (given === false) return null;
  const options = given === true ? {} : given;
  mustFit(table, options);
  const { keys = 10_000, maxAgeMs = Number.POSITIVE_INFINITY } = options;
  if (!Number.isInteger(keys) || keys < 1 || keys > KEYS_MAX)
    throw new KeyvalError('KV_USAGE', `nearCache.keys is a whole number from 1 to ${KEYS_MAX}, not ${keys}`);
  if (!(maxAgeMs >= 1)) throw new KeyvalError('KV_USAGE', `nearCache.maxAgeMs is 1 or more, not ${maxAgeMs}`);
  return { keys, maxAgeMs: Math.floor(maxAgeMs) };
}
