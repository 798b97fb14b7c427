/**
 * Checks that a value that was written only once exists for one contiguous interval. The value's zone extends from the
 * earliest response to the latest invocation among the operations that read or wrote it. The key must hold the value
 * throughout that zone (Gibbons and Korach, "Testing Shared Memories", SIAM J. Comput. 1997, theorem 4.5):
 *
 *     first    ├──┤
 *     last                    ├──┤
 *     zone        └───────────┘
 *
 * Two zones must not overlap, and no operation that read or wrote another value may lie entirely within a zone.
 */

import { nameOf, show } from '../describe.ts';
import type { Findings } from '../finding.ts';
import { order, PrefixBest } from '../prefix-best.ts';
import type { Rule } from '../rules.ts';
import type { RegisterHistory } from './register-history.ts';
import { NONE, type RegisterOperation } from './register-operation.ts';
import { countWrites } from './updates.ts';
import { ABSENT } from './value-table.ts';

interface Zone {
  readonly value: number;
  /**
   * The operation that completed first among those that read or wrote the value. `last` is the one that was invoked
   * last.
   */
  first: RegisterOperation;
  last: RegisterOperation;
}

export function checkZones(history: RegisterHistory, findings: Findings): void {
  const zones = zonesOf(history).sort((a, b) => order(a.first.ret, b.first.ret));
  let longest: Zone | null = null;
  for (const zone of zones) {
    if (longest !== null && zone.first.ret < longest.last.call) reportOverlap(history, longest, zone, findings);
    if (longest === null || zone.last.call > longest.last.call) longest = zone;
  }
  checkOperationsInZones(history, zones, findings);
}

/** Returns the non-empty intervals (zones) in which the key must hold a value that was written only once. */
function zonesOf(history: RegisterHistory): Zone[] {
  const zones = new Map<number, Zone>();
  for (const operation of history.operations) {
    for (const value of valuesSeen(operation)) {
      const zone = zones.get(value);
      if (zone === undefined) zones.set(value, { value, first: operation, last: operation });
      else extend(zone, operation);
    }
  }
  const once = writtenOnce(history);
  return [...zones.values()].filter(({ value, first, last }) => once.has(value) && first.ret < last.call);
}

/**
 * Returns the values that an operation definitely read or wrote. Absence is excluded, because a key can be absent
 * repeatedly.
 */
function valuesSeen({ certain, needs, makes }: RegisterOperation): readonly number[] {
  if (!certain) return [];
  return [needs, makes].filter((value) => value !== NONE && value !== ABSENT);
}

function extend(zone: Zone, operation: RegisterOperation): void {
  if (operation.ret < zone.first.ret) zone.first = operation;
  if (operation.call > zone.last.call) zone.last = operation;
}

/** Returns the IDs of the values that can have been written only once. The initial value counts as one write. */
export function writtenOnce(history: RegisterHistory): ReadonlySet<number> {
  const once = new Set<number>();
  for (const [value, count] of countWrites(history)) {
    const computed = history.dynamic && history.values.integerOf(value) !== null;
    if (count === 1 && !computed) once.add(value);
  }
  return once;
}

function checkOperationsInZones(history: RegisterHistory, zones: readonly Zone[], findings: Findings): void {
  const index = new PrefixBest(
    zones,
    ({ first }) => first.ret,
    (a, b) => order(a.last.call, b.last.call),
  );
  for (const operation of history.operations) {
    if (!operation.certain) continue;
    const zone = index.before(operation.call);
    if (zone === undefined || zone.last.call <= operation.ret || !contradictsValue(operation, zone.value)) continue;
    const rule = ruleForConflict(operation, zone);
    const value = show(history.values.valueOf(zone.value));
    findings.add(
      rule,
      [zone.first.source, operation.source, zone.last.source],
      `The key held ${value} for both ${nameOf(zone.first.source)} and ${nameOf(zone.last.source)}, so it must have held ` +
        `that value in between, but ${nameOf(operation.source)} ran in between and contradicts this.`,
    );
  }
}

/** Returns true if the operation proves that the key did not hold `value` immediately before or after it. */
function contradictsValue(
  { needs, makes, refused, refusedValue, refusedVersion }: RegisterOperation,
  value: number,
): boolean {
  if (refused && refusedVersion === NONE && refusedValue === value) return true;
  return (needs !== NONE && needs !== value) || (makes !== NONE && makes !== value);
}

function ruleForConflict(
  { source, changes, refused, needs, makes }: RegisterOperation,
  { value, first, last }: Zone,
): Rule {
  const lastIsUpdate = last.source.kind === 'cas' && last.changes;
  if (refused) return 'cas-wrong-refusal';
  if (source.kind === 'cas' && needs !== NONE && needs !== value) return 'cas-wrong-match';
  if (lastIsUpdate) return 'cas-wrong-match';
  if (source.kind === 'del' && !changes) return 'wrong-found';
  if (needs === ABSENT) return first.source.ttl !== undefined ? 'resurrected-delete' : 'lost-write';
  return makes === ABSENT ? 'resurrected-delete' : 'stale-read';
}

function reportOverlap(history: RegisterHistory, a: Zone, b: Zone, findings: Findings): void {
  const [one, other] = [show(history.values.valueOf(a.value)), show(history.values.valueOf(b.value))];
  findings.add(
    'stale-read',
    [a.first.source, a.last.source, b.first.source, b.last.source],
    `${one} and ${other} were each written only once, but the key must have held them during overlapping periods, so ` +
      `${nameOf(a.last.source)} and ${nameOf(b.last.source)} cannot both be correct.`,
  );
}
