/**
 * Checks for lost updates, where two compare-and-set operations both succeed from the same state. At most one may
 * succeed per expected version. For an expected value, at most one may succeed per write of that value.
 */

import { nameOf, show } from '../describe.ts';
import type { Findings } from '../finding.ts';
import type { RegisterHistory } from './register-history.ts';
import { NONE, type RegisterOperation, VERSION_ABSENT } from './register-operation.ts';
import { ABSENT } from './value-table.ts';

export function checkUpdates(history: RegisterHistory, findings: Findings): void {
  const updates = history.operations.filter(({ certain, source }) => certain && source.kind === 'cas');
  const succeeded = updates.filter(({ changes }) => changes);
  for (const [version, group] of Map.groupBy(succeeded, ({ needsVersion }) => needsVersion)) {
    if (version > VERSION_ABSENT) reportLostUpdates(group, 1, `version ${group[0]?.source.expectedVersion}`, findings);
  }
  if (history.dynamic) return;
  const writes = countWrites(history);
  for (const [value, group] of Map.groupBy(succeeded, ({ needs }) => needs)) {
    if (value === NONE || value === ABSENT) continue;
    reportLostUpdates(group, writes.get(value) ?? 0, show(history.values.valueOf(value)), findings);
  }
}

/** Returns the maximum number of times that each value can have been written. The initial value counts as one write. */
export function countWrites(history: RegisterHistory): ReadonlyMap<number, number> {
  const writes = new Map<number, number>([[history.initial, 1]]);
  for (const { makes } of history.operations) writes.set(makes, (writes.get(makes) ?? 0) + 1);
  return writes;
}

function reportLostUpdates(
  group: readonly RegisterOperation[],
  states: number,
  what: string,
  findings: Findings,
): void {
  // A value that was never written is a different violation, which `checkSources` reports.
  if (states === 0) return;
  for (let i = states; i < group.length; i++) {
    const proof = group.slice(i - states, i + 1).map(({ source }) => source);
    const times = states === 1 ? 'written only once' : `written at most ${states} times`;
    const names = proof.map(nameOf).join(' and ');
    findings.add('lost-update', proof, `${names} all succeeded from ${what}, which was ${times}.`);
  }
}
