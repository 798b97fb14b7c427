/**
 * Checks that a lock release or renewal is accepted only from the session that holds the lock with that fencing token
 * (L6).
 */

import { nameOf } from '../describe.ts';
import type { Findings } from '../finding.ts';
import type { Operation } from '../history/operation.ts';
import type { Rule } from '../rules.ts';
import type { Grant } from './grant.ts';
import { type LockHistory, ownerKey } from './lock-history.ts';

/** A lock grant, together with the earliest acknowledged `acquire` that has a higher fencing token, if any. */
interface Held {
  readonly grant: Grant;
  readonly newer: Operation | null;
}

export function checkClaims(history: LockHistory, findings: Findings): void {
  const held = indexGrants(history.grants);
  const released = new Map<string, Operation>();
  for (const claim of history.operations) {
    if ((claim.kind !== 'renew' && claim.kind !== 'release') || !claim.certain || claim.accepted !== true) continue;
    const rule: Rule = claim.kind === 'renew' ? 'renew-not-held' : 'release-not-held';
    const entry = held.get(ownerKey(claim));
    if (entry === undefined) checkUnknownGrant(history, claim, rule, findings);
    else checkHeld(entry, claim, released.get(ownerKey(claim)), rule, findings);
    if (claim.kind === 'release') released.set(ownerKey(claim), claim);
  }
}

function indexGrants(grants: readonly Grant[]): ReadonlyMap<string, Held> {
  const held = new Map<string, Held>();
  let newer: Operation | null = null;
  for (const grant of [...grants].reverse()) {
    held.set(ownerKey(grant.acquire), { grant, newer });
    if (newer === null || grant.acquire.ret < newer.ret) newer = grant.acquire;
  }
  return held;
}

/**
 * Reports an accepted release or renewal whose token was never granted to its session, unless an `acquire` with an
 * unknown outcome could have obtained the token.
 */
function checkUnknownGrant(history: LockHistory, claim: Operation, rule: Rule, findings: Findings): void {
  const shadow = history.unknownAcquires.some(
    ({ acquire }) => acquire.session === claim.session && acquire.call <= claim.ret,
  );
  if (shadow) return;
  const owner = history.grants.find(({ token }) => token === claim.token);
  const why = `${nameOf(claim)} was accepted, but that session was never granted this token`;
  if (owner === undefined) findings.add(rule, [claim], `${why}.`);
  else findings.add(rule, [owner.acquire, claim], `${why}; the token belongs to ${owner.session}.`);
}

function checkHeld(
  { grant, newer }: Held,
  claim: Operation,
  released: Operation | undefined,
  rule: Rule,
  findings: Findings,
): void {
  const { acquire, end } = grant;
  const report = (by: Operation, what: string) =>
    findings.add(rule, [acquire, by, claim], `${nameOf(claim)} was accepted, but ${nameOf(by)} ${what}.`);
  if (acquire.call > claim.ret) report(acquire, 'was sent only after that response');
  else if (newer !== null && newer.ret < claim.call) report(newer, 'had already been granted before that request');
  else if (released !== undefined && (claim.kind === 'release' || released.ret < claim.call)) {
    report(released, 'had already released the lock');
  } else if (end?.kind === 'close' && end.ret < claim.call) report(end, 'had already closed the session');
}
