/**
 * Checks the history of one key for linearizability. Fast checks for specific anomalies run first, because they give
 * more precise explanations. If they find nothing, an exhaustive search decides.
 */
import { nameOf, show } from '../describe.ts';
import type { Effort } from '../effort.ts';
import { type Finding, Findings } from '../finding.ts';
import type { Meta } from '../history/meta.ts';
import type { Operation } from '../history/operation.ts';
import type { Rule } from '../rules.ts';
import { checkCounters } from './counters.ts';
import { checkLevels } from './levels.ts';
import { RegisterHistory } from './register-history.ts';
import type { RegisterOperation } from './register-operation.ts';
import { searchOrder } from './search.ts';
import { shrink } from './shrink.ts';
import { checkSightings } from './sightings.ts';
import { checkSources } from './sources.ts';
import { checkUpdates } from './updates.ts';
import { ABSENT } from './value-table.ts';
import { checkVersions } from './versions.ts';
import { checkZones } from './zones.ts';

/**
 * The violation that was found, null if the key's history is linearizable, or `undecided` if the search reached its
 * step limit.
 */
export type RegisterVerdict = Finding | null | 'undecided';

type Check = (history: RegisterHistory, findings: Findings) => void;

/**
 * The fast checks, ordered from the most specific to the least. The first one that finds a violation determines the
 * reported rule.
 */
const checks: readonly Check[] = [
  checkSightings,
  checkUpdates,
  checkRejections,
  checkCounters,
  checkSources,
  checkZones,
  checkVersions,
  checkLevels,
];

export function judgeRegister(
  key: string,
  operations: readonly Operation[],
  meta: Meta,
  effort: Effort,
): RegisterVerdict {
  const history = new RegisterHistory(key, operations, meta);
  for (const check of checks) {
    const findings = new Findings();
    check(history, findings);
    if (findings.best !== null) return findings.best;
  }
  const { length } = history.operations;
  const { verdict, steps } = searchOrder(history, effort.stepsFor(length));
  effort.spend(length, steps);
  if (verdict === 'undecided') return verdict;
  return verdict === 'linearizable' ? null : explain(history, effort);
}

function explain(history: RegisterHistory, effort: Effort): Finding {
  const { last, operations, anyStart } = shrink(history, effort);
  const findings = new Findings();
  const start = history.initial === ABSENT ? 'was absent' : `held ${show(history.values.valueOf(history.initial))}`;
  const before = anyStart ? 'For any initial value of the key' : `Given that the key ${start} at the start`;
  const why =
    `${before}, no sequential order of these operations explains all of their responses. The history is ` +
    `linearizable until the response to ${nameOf(last.source)}.`;
  findings.add(ruleForLastOperation(last), operations, why);
  return findings.best as Finding;
}

function ruleForLastOperation({ source, refused }: RegisterOperation): Rule {
  if (refused) return 'cas-wrong-refusal';
  if (source.kind === 'cas') return 'cas-wrong-match';
  if ((source.kind === 'del' || source.kind === 'expire') && source.accepted !== undefined) return 'wrong-found';
  return source.kind === 'get' && source.found === null ? 'lost-write' : 'not-linearizable';
}

/** Checks that a failed compare-and-set did not return the very value or version that it expected. */
function checkRejections(history: RegisterHistory, findings: Findings): void {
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
