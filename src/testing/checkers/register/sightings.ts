/**
 * Checks that each version of a key corresponds to exactly one write and one value. It uses every response that pairs a
 * value with a version, from writes and from reads of any consistency level.
 */

import { nameOf, show } from '../describe.ts';
import type { Findings } from '../finding.ts';
import type { Operation, Value } from '../history/operation.ts';
import type { RegisterHistory } from './register-history.ts';
import { VERSION_ABSENT } from './register-operation.ts';
import { writtenOnce } from './zones.ts';

/** A value and its version, as observed by one operation. */
export interface Sighting {
  readonly operation: Operation;
  readonly value: Value;
  readonly rank: number;
  /** True if the operation wrote this version, or false if it only read it. */
  readonly written: boolean;
}

/** Returns all pairs of value and version that operations observed. Deletes and reads of a missing key are excluded. */
export function sightingsOf(history: RegisterHistory): Sighting[] {
  const sightings: Sighting[] = [];
  for (const operation of history.sources) {
    const rank = history.rankOf(operation.version);
    if (!operation.certain || rank <= VERSION_ABSENT || operation.kind === 'del') continue;
    const written = operation.kind === 'put' || operation.kind === 'incr' || operation.accepted === true;
    const value = operation.kind === 'incr' || !written ? operation.found : operation.value;
    if (typeof value === 'string') sightings.push({ operation, value, rank, written });
  }
  return sightings;
}

export function checkSightings(history: RegisterHistory, findings: Findings): void {
  const sightings = sightingsOf(history);
  const byRank = new Map<number, Sighting>();
  const once = writtenOnce(history);
  const byValue = new Map<Value, Sighting>();
  // Process writes first, so that each read is compared with the write that created its version.
  for (const sighting of [
    ...sightings.filter(({ written }) => written),
    ...sightings.filter(({ written }) => !written),
  ]) {
    const same = byRank.get(sighting.rank);
    if (same === undefined) byRank.set(sighting.rank, sighting);
    else reportVersionConflict(same, sighting, findings);
    if (!once.has(history.values.intern(sighting.value))) continue;
    const twin = byValue.get(sighting.value);
    if (twin === undefined) byValue.set(sighting.value, sighting);
    else reportDoubledWrite(twin, sighting, findings);
  }
}

function reportVersionConflict(a: Sighting, b: Sighting, findings: Findings): void {
  const proof = [a.operation, b.operation];
  const names = `${nameOf(a.operation)} and ${nameOf(b.operation)}`;
  const version = `version ${a.operation.version}`;
  if (a.written && b.written) findings.add('version-reused', proof, `${names} were both given ${version}.`);
  else if (a.value !== b.value) {
    findings.add(
      'version-mismatch',
      proof,
      `${names} report different values for ${version}: ${show(a.value)} and ${show(b.value)}.`,
    );
  }
}

/**
 * Reports a write that was applied twice, if a value that was written only once was observed with two different
 * versions.
 */
function reportDoubledWrite(a: Sighting, b: Sighting, findings: Findings): void {
  if (a.rank === b.rank) return;
  findings.add(
    'doubled-write',
    [a.operation, b.operation],
    `${show(a.value)} was written once, but it has version ${a.operation.version} for ${nameOf(a.operation)} and version ` +
      `${b.operation.version} for ${nameOf(b.operation)}: the write was applied twice.`,
  );
}
