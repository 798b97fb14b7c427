/** Checks that a failed compare-and-set did not return the very value or version that it expected. */

import { nameOf } from '../describe.ts';
import type { Findings } from '../finding.ts';
import type { Operation } from '../history/operation.ts';
import type { RegisterHistory } from './register-history.ts';

export function checkRefusals(history: RegisterHistory, findings: Findings): void {
  for (const operation of history.sources) {
    if (operation.kind !== 'cas' || !operation.certain || operation.accepted !== false) continue;
    if (!contradictsItself(operation)) continue;
    findings.add(
      'cas-wrong-refusal',
      [operation],
      `${nameOf(operation)} was rejected although it found exactly the state that it expected.`,
    );
  }
}

/** Returns true if the value and version returned by a failed compare-and-set satisfy all of its conditions. */
function contradictsItself({ expected, expectedVersion, found, version }: Operation): boolean {
  const absent = found === null || (found === undefined && version === '0');
  const meetsValue = expected === undefined || (expected === null ? absent : found === expected);
  if (expectedVersion === undefined) return meetsValue;
  return meetsValue && (expectedVersion === '0' ? absent : !absent && version === expectedVersion);
}
