/**
 * Checks that a key's versions increase. An operation that starts after another has completed must not return an older
 * version, and a write must return a strictly newer one. No version may exist between the one that a compare-and-set
 * expected and the one that it created.
 */

import { nameOf } from '../describe.ts';
import type { Findings } from '../finding.ts';
import { order, PrefixBest } from '../prefix-best.ts';
import type { RegisterHistory } from './register-history.ts';
import { NONE, type RegisterOperation, VERSION_ABSENT } from './register-operation.ts';
import { type Sighting, sightingsOf } from './sightings.ts';

export function checkVersions(history: RegisterHistory, findings: Findings): void {
  checkOrder(history, findings);
  checkConditions(history, findings);
}

function checkOrder(history: RegisterHistory, findings: Findings): void {
  const versioned = history.operations.filter(({ certain, version }) => certain && version > VERSION_ABSENT);
  const newest = new PrefixBest(
    versioned,
    ({ ret }) => ret,
    (a, b) => a.version - b.version,
  );
  for (const operation of versioned) {
    const before = newest.before(operation.call);
    if (before === undefined || before.version < operation.version) continue;
    if (before.version === operation.version && !makesVersion(operation)) continue;
    findings.add(
      'version-went-back',
      [before.source, operation.source],
      `${nameOf(before.source)} had returned version ${before.source.version} before ${nameOf(operation.source)} ` +
        `was sent, but the later operation returned version ${operation.source.version}.`,
    );
  }
}

/**
 * Returns true if the operation must create a new version. That holds for all writes except a delete that may not have
 * found the key.
 */
function makesVersion({ changes, needsPresence, source }: RegisterOperation): boolean {
  return changes && (source.kind !== 'del' || needsPresence);
}

function checkConditions(history: RegisterHistory, findings: Findings): void {
  const sightings = sightingsOf(history);
  const index = new PrefixBest(
    sightings,
    ({ rank }) => rank,
    (a, b) => order(a.rank, b.rank),
  );
  for (const operation of history.operations) {
    const { certain, changes, needsVersion, version } = operation;
    if (!certain || !changes || needsVersion <= VERSION_ABSENT || version === NONE) continue;
    const between = index.before(version);
    if (between !== undefined && between.rank > needsVersion) reportSkippedVersion(operation, between, findings);
  }
}

function reportSkippedVersion({ source }: RegisterOperation, between: Sighting, findings: Findings): void {
  findings.add(
    'cas-wrong-match',
    [between.operation, source],
    `${nameOf(source)} succeeded and created version ${source.version}, but ${nameOf(between.operation)} shows that the key ` +
      `had version ${between.operation.version} in between.`,
  );
}
