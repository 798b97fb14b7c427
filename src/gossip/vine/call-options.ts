/**
 * Validates the options of quorum calls, elections and `ready`, and applies defaults. Invalid options throw KV_USAGE.
 */
import { isDate } from 'node:util/types';
import { anything, describeValue, number, OptionTable } from '../../base/option-table.ts';
import { parseDurationMs } from '../../base/quantities.ts';
import { usage } from '../../errors.ts';
import { MEMBERS_MAX, QUORUM_TIMEOUT_MS } from '../core/limits.ts';
import type { Quorum } from '../core/ports.ts';
import type { ElectionRules } from './backend.ts';
import { isText } from './keys.ts';
import type { ElectionOptions, QuorumOptions, VineReadyOptions } from './types.ts';

const DEFAULT_N = 3;
const DEFAULT_EXPIRE_MS = 60_000;
const TIMEOUT_MS_MAX = 2 ** 31 - 1;
const TOPIC_BYTES_MAX = 256;
/**
 * The threshold for interpreting a numeric `expire`. Larger values are Unix timestamps (1973 or later), and smaller
 * ones are durations (up to about three years).
 */
const DURATION_MS_MAX = 1e11;

const quorumTable = new OptionTable<QuorumOptions>('quorum', { n: number, r: number, w: number, timeoutMs: number });
const readyTable = new OptionTable<VineReadyOptions>('ready', { timeoutMs: number });
const electionTable = new OptionTable<ElectionOptions>('election', {
  topic: anything,
  total: number,
  min: number,
  expire: anything,
});

export function checked<T extends object>(table: OptionTable<T>, options: T): T {
  const fault = table.validate(options);
  if (fault !== null) throw usage(fault);
  return options;
}

export function requireInteger(name: string, value: number, lowest: number, highest: number): number {
  if (Number.isInteger(value) && value >= lowest && value <= highest) return value;
  throw usage(`${name} must be an integer from ${lowest} to ${highest}, got ${describeValue(value)}`);
}

function majorityOf(count: number): number {
  return Math.floor(count / 2) + 1;
}

/**
 * Validates quorum options and returns the quorum for a read (`r`) or a write (`w`). The options may contain both
 * fields, so that callers can use one object for reads and writes.
 */
export function quorumOf(options: QuorumOptions, needed: 'r' | 'w'): Quorum {
  const { n = DEFAULT_N, timeoutMs = QUORUM_TIMEOUT_MS } = checked(quorumTable, options);
  return {
    n: requireInteger('quorum: n', n, 1, MEMBERS_MAX),
    needed: requireInteger(`quorum: ${needed} (with n = ${n})`, options[needed] ?? majorityOf(n), 1, n),
    timeoutMs: requireInteger('quorum: timeoutMs', Math.ceil(timeoutMs), 1, TIMEOUT_MS_MAX),
  };
}

export function readyTimeoutOf(options: VineReadyOptions): number {
  const { timeoutMs = Number.POSITIVE_INFINITY } = checked(readyTable, options);
  if (timeoutMs > 0) return timeoutMs;
  throw usage(`ready: timeoutMs must be greater than 0, got ${timeoutMs}`);
}

export function electionRulesOf(options: ElectionOptions, unixMs: number): ElectionRules {
  const { topic, total, min = majorityOf(total), expire = DEFAULT_EXPIRE_MS } = checked(electionTable, options);
  if (!isText(topic, TOPIC_BYTES_MAX))
    throw usage(`election: topic must be a string of 1 to ${TOPIC_BYTES_MAX} bytes, got ${describeValue(topic)}`);
  requireInteger('election: total (the number of voters)', total, 1, MEMBERS_MAX);
  // A majority ensures that only one value can win (V23).
  requireInteger('election: min (a majority of total, so that only one value can win)', min, majorityOf(total), total);
  const leftMs = msUntil(expire, unixMs);
  if (!(leftMs <= DURATION_MS_MAX))
    throw usage(
      `election: expire must be a date, a number of milliseconds or a duration such as '30s', at most three years from now, got ${describeValue(expire)}`,
    );
  return { topic, total, min, leftMs: Math.max(0, Math.ceil(leftMs)) };
}

/** Returns the milliseconds until `expire`, or NaN if it is neither a date nor a duration. */
function msUntil(expire: unknown, unixMs: number): number {
  if (isDate(expire)) return expire.getTime() - unixMs;
  if (typeof expire === 'number' && expire >= 0) return expire > DURATION_MS_MAX ? expire - unixMs : expire;
  if (typeof expire !== 'string') return Number.NaN;
  if (/^\d+$/.test(expire)) return msUntil(Number(expire), unixMs);
  // Require a four-digit year, because `Date.parse` would otherwise read 'in 5' as May 2001.
  return parseDurationMs(expire) ?? (/\d{4}/.test(expire) ? Date.parse(expire) - unixMs : Number.NaN);
}
