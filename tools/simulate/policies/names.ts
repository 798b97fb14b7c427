/** Matches keys with policies, and reads the names of history records, without using the code that is under test. */
import type { Policy } from '../../../src/base/policies.ts';
import type { KeyTable } from '../../../src/keyspace/key-table.ts';

export const RECORD_PREFIX = '.keyval-history/';

const RECORD = /^\.keyval-history\/([^\0]+)\0(?:\{\1\})?([0-9a-f]{16})([0-9a-f]{16})([0-9a-f]{12})\/\.keep$/;
const FORMAT_2_BIT: bigint = 1n << 31n;
const decoder = new TextDecoder();

export function keyAt(keys: KeyTable, slot: number): string {
  const start = keys.keyOffset(slot);
  return decoder.decode(keys.keyChunk(slot).subarray(start, start + keys.keyLength(slot)));
}

/** Returns the parts of a history record's name, or null for any other key. `savedAt` is the record's own revision. */
export function readRecordName(
  name: string,
): { key: string; savedAt: bigint; revision: bigint; timeMs: number } | null {
  const [, key, savedAt, revision, time] = RECORD.exec(name) ?? [];
  if (key === undefined) return null;
  return {
    key,
    savedAt: BigInt(`0x${savedAt}`) & ~FORMAT_2_BIT,
    revision: BigInt(`0x${revision}`),
    timeMs: Number(`0x${time}`),
  };
}

/** Returns the policy with the longest prefix of `key` among those that have `rule`, unless it is an exemption. */
export function policyOf(policies: readonly Policy[], rule: 'quotaBytes' | 'history', key: string): Policy | undefined {
  const [longest] = policies
    .filter((policy) => policy[rule] !== undefined && key.startsWith(policy.prefix))
    .sort((one, other) => other.prefix.length - one.prefix.length);
  return longest?.[rule] === 'off' ? undefined : longest;
}

/** Returns the policy against whose quota `key` counts. */
export function quotaOf(policies: readonly Policy[], key: string): Policy | undefined {
  return policyOf(policies, 'quotaBytes', (readRecordName(key)?.key ?? key).replace(/^\.schedules\//, ''));
}
