/**
 * Simplifies a key's history by merging the values that no operation reads or compares against. Such values are
 * interchangeable, so treating them as one value greatly reduces the number of states in the linearizability search.
 */

import { NONE, type RegisterOperation, VERSION_ABSENT } from './register-operation.ts';
import { ABSENT, UNOBSERVED_VALUE } from './value-table.ts';

/**
 * Assigns the same ID to all values that are never observed, and returns the operations without the writes that have an
 * unknown outcome and no observable effect. This preserves linearizability. Writes with a TTL are retained, because
 * their expiry is observable.
 *
 * @param named The IDs of additional values to treat as observed.
 */
export function withoutUnnoticed(operations: RegisterOperation[], named: readonly number[]): RegisterOperation[] {
  // An increment depends on the previous value, so no value can be treated as unobserved.
  if (operations.some(({ source }) => source.kind === 'incr')) return operations;
  const all = new Set([NONE, ABSENT, ...named]);
  for (const { needs, refusedValue } of operations) all.add(needs).add(refusedValue);
  for (const operation of operations) if (!all.has(operation.makes)) operation.makes = UNOBSERVED_VALUE;
  if (operations.some(noticesAnyValue)) return operations;
  return operations.filter(
    ({ certain, makes, lifetime }) => certain || makes !== UNOBSERVED_VALUE || lifetime < Number.POSITIVE_INFINITY,
  );
}

/** Returns true if the operation's result can reveal that the key exists without revealing its value. */
function noticesAnyValue({ refused, needs, needsPresence, needsVersion }: RegisterOperation): boolean {
  return needsPresence || needsVersion > VERSION_ABSENT || (refused && needs === NONE);
}
