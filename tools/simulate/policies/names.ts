/** Matches keys with policies, and reads the names of history records, without using the code that is under test. */
import type { Policy } from '../../../src/base/policies.ts';
import type { KeyTable } from '../../../src/keyspace/key-table.ts';

const decoder = new TextDecoder();

export function keyAt(keys: KeyTable, slot: number): string {
  const start = keys.keyOffset(slot);
  return decoder.decode(keys.keyChunk(slot).subarray(start, start + keys.keyLength(slot)));
}

/** Returns the policy with the longest prefix of `key` among those that have `rule`. */
export function policyOf(policies: readonly Policy[], rule: 'quotaBytes' | 'history', key: string): Policy | undefined {
  return policies
    .filter((policy) => policy[rule] !== undefined && key.startsWith(policy.prefix))
    .sort((one, other) => other.prefix.length - one.prefix.length)[0];
}

/** Returns the policy against whose quota `key` counts. */
export function quotaOf(policies: readonly Policy[], key: string): Policy | undefined {
  return policyOf(policies, 'quotaBytes', key.replace(/^\.schedules\//, ''));
}
