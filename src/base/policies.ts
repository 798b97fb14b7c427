/** The policies that an operator sets for key prefixes, their limits, and the validation of a change (Q1). */
import { startsWith } from './bytes.ts';
import { isRecordName, parseRecordName, type RecordName } from './history-keys.ts';
import { describeValue } from './option-table.ts';
import { HISTORY_PREFIX, SCHEDULE_INDEX_PREFIX } from './protected-keys.ts';
import type { WireRowReader } from './wire-rows.ts';

/** The rules for the keys that start with a prefix. For each rule, the longest prefix that has it decides. */
export interface Policy {
  /** The start of the keys' names. The empty prefix matches all keys. */
  readonly prefix: string;
  /** The most memory that the keys may use on each node. */
  readonly quotaBytes?: number;
  /** How the quota evicts its keys that have a TTL. If it is absent, the cluster's setting `eviction` decides. */
  readonly eviction?: 'lru' | 'ttl';
  /** The number of previous values that each key retains. `'off'` exempts the keys from a shorter prefix's history. */
  readonly history?: number | 'off';
  /** How long a previous value is retained. It is present if `history` is a number. */
  readonly historyTtlMs?: number;
  /** The Unix time at which `history` or `historyTtlMs` last changed. It is present if `history` is a number. */
  readonly historySinceMs?: number;
}

/** The rules under which the keys of a prefix have been recorded since a Unix time. */
export interface HistoryRules {
  readonly prefix: string;
  readonly history: number;
  readonly historyTtlMs: number;
  readonly historySinceMs: number;
}

/** A change of a policy. Omitted fields retain their values, and a policy without any rule is removed. */
export interface PolicyChange {
  /** The most memory that the keys may use on each node, at least 1 MiB. `'off'` also removes `eviction`. */
  readonly quotaBytes?: number | 'off';
  /**
   * Makes the prefix's own quota evict its keys that have a TTL: the least recently used ones, or those closest to
   * expiry. `'inherit'` removes the setting, so that the cluster's setting `eviction` decides.
   */
  readonly eviction?: 'lru' | 'ttl' | 'inherit';
  /**
   * The number of previous values that each key retains, from 1 to 100. `'off'` stores an exemption if a shorter prefix
   * has a history, and otherwise removes the setting. `'inherit'` removes a history or an exemption.
   */
  readonly history?: number | 'off' | 'inherit';
  /** How long a previous value is retained, from 1 second to 10 years. The default is 30 days. */
  readonly historyTtlMs?: number;
}

/** A change as requests and Raft entries carry it. */
export interface EncodedPolicyChange extends Omit<PolicyChange, 'history'> {
  readonly history?: number | 'off';
  /** True if the history `'off'` stores an exemption, and false if it removes the setting. */
  readonly isExempt?: boolean;
}

const DAY_MS = 86_400_000;

/** The first cluster version with exemptions from a history, with `eviction` in a policy, and with earlier histories. */
export const POLICY_OVERRIDES_VERSION = 10;
export const EVICTION_CHANGES = ['lru', 'ttl', 'inherit'] as const;
export const POLICIES_MAX = 64;
export const POLICY_PREFIX_BYTES_MAX = 256;
export const QUOTA_BYTES_MIN: number = 1024 * 1024;
export const HISTORY_MAX = 100;
export const HISTORY_TTL_MS_MIN = 1000;
export const HISTORY_TTL_MS_MAX: number = 3650 * DAY_MS;
export const HISTORY_TTL_MS_DEFAULT: number = 30 * DAY_MS;

const KEY_OVERHEAD_BYTES = 64;
const utf8 = new TextEncoder();

/** Returns what a number of keys count against their quota, if their names and values total `bytes` (Q2). */
export function quotaCostOf(bytes: number, keys = 1): number {
  return bytes + keys * KEY_OVERHEAD_BYTES;
}

export function isRecording(policy: Policy | undefined): policy is HistoryRules {
  return typeof policy?.history === 'number';
}

/**
 * Returns the policy whose history records `key`, or undefined if there is none or the key is exempt. The longest prefix
 * with a history setting decides. `policies` must be sorted by prefix, as they are in the cluster map.
 */
export function historyPolicyOf(policies: readonly Policy[], key: Uint8Array): Policy | undefined {
  const policy = policies.findLast(
    ({ prefix, history }) => history !== undefined && startsWith(key, utf8.encode(prefix)),
  );
  return policy?.history === 'off' ? undefined : policy;
}

/** Returns whether a row is a record of a key that now has a history, which imports and restores leave out (Q15). */
export function isRecordOfHistory(policies: readonly Policy[], row: WireRowReader): boolean {
  if (!isRecordName(row.bytes, row.keyStart, row.keyEnd)) return false;
  return historyPolicyOf(policies, (parseRecordName(row.key) as RecordName).key) !== undefined;
}

/** Returns whether a change stores an exemption. Unless it says so itself, that depends on the current `policies`. */
export function storesExemption(policies: readonly Policy[], prefix: string, change: EncodedPolicyChange): boolean {
  const hasHistoryAbove = (one: Policy): boolean =>
    typeof one.history === 'number' && one.prefix !== prefix && prefix.startsWith(one.prefix);
  return change.history === 'off' && (change.isExempt ?? policies.some(hasHistoryAbove));
}

/** Returns the reason why a change of the policy for `prefix` is invalid in any cluster, or null. */
export function findPolicyError(prefix: string, change: PolicyChange): string | null {
  const { quotaBytes, eviction, history, historyTtlMs } = change;
  const prefixError = findPrefixError(prefix);
  if (prefixError !== null) return prefixError;
  if ([quotaBytes, eviction, history, historyTtlMs].every((field) => field === undefined))
    return 'the change of the policy is empty; specify a quota, its eviction, a history or the TTL of the history';
  if (quotaBytes !== 'off' && isOutside(quotaBytes, QUOTA_BYTES_MIN, Number.MAX_SAFE_INTEGER))
    return `a quota must be 'off' or an integer of at least ${QUOTA_BYTES_MIN} bytes (1M), got ${describeValue(quotaBytes)}`;
  if (eviction !== undefined && !EVICTION_CHANGES.includes(eviction))
    return `eviction must be 'lru', 'ttl' or 'inherit', which follows the cluster's setting, got ${describeValue(eviction)}`;
  if (history !== 'off' && history !== 'inherit' && isOutside(history, 1, HISTORY_MAX))
    return `history must be 'off', 'inherit' or an integer from 1 to ${HISTORY_MAX}, got ${describeValue(history)}`;
  if (isOutside(historyTtlMs, HISTORY_TTL_MS_MIN, HISTORY_TTL_MS_MAX))
    return `the TTL of a history must be from 1 second to 3650 days, in integer milliseconds, got ${describeValue(historyTtlMs)} ms`;
  if (typeof history === 'string' && historyTtlMs !== undefined)
    return `a history that is '${history}' cannot have a TTL; omit one of them`;
  if (prefix === '' && (typeof history === 'number' || historyTtlMs !== undefined))
    return 'the empty prefix cannot have a history, because every write would be recorded; name a prefix';
  return null;
}

function findPrefixError(prefix: string): string | null {
  if (typeof prefix !== 'string') return `the prefix of a policy must be a string, got ${describeValue(prefix)}`;
  const { length } = utf8.encode(prefix);
  if (length > POLICY_PREFIX_BYTES_MAX)
    return `the prefix of a policy must have at most ${POLICY_PREFIX_BYTES_MAX} bytes, got ${length}`;
  if (!prefix.isWellFormed() || prefix.includes('\0'))
    return 'the prefix of a policy must be valid Unicode text without a zero byte';
  const reserved = [SCHEDULE_INDEX_PREFIX, HISTORY_PREFIX].find((start) => prefix.startsWith(start));
  if (reserved === undefined) return null;
  return `a key under '${reserved}' follows the policy of the rest of its name, so omit '${reserved}' from the prefix`;
}

function isOutside(value: number | undefined, min: number, max: number): boolean {
  return value !== undefined && !(Number.isInteger(value) && value >= min && value <= max);
}
