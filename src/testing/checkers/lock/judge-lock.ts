/**
 * Checks the history of one lock or fenced resource. The checks are sound but not complete: every reported violation
 * is real, but some invalid histories may pass.
 */

import { nameOf } from '../describe.ts';
import { type Finding, Findings } from '../finding.ts';
import { compareDecimals } from '../history/decimal.ts';
import type { Meta } from '../history/meta.ts';
import type { Operation } from '../history/operation.ts';
import { order, PrefixBest } from '../prefix-best.ts';
import { checkClaims } from './claims.ts';
import { checkOverlap, checkSuccession, checkTokenOrder, checkTokens, operationsOf } from './exclusion.ts';
import type { Grant } from './grant.ts';
import { checkHolders } from './holder.ts';
import { LockHistory, type SessionEvents, type UnknownAcquire } from './lock-history.ts';

type Check = (history: LockHistory, findings: Findings) => void;

const checks: readonly Check[] = [
  checkTokens,
  checkOverlap,
  checkTokenOrder,
  checkSuccession,
  checkClaims,
  checkRejectedAcquires,
  checkHolders,
];

/**
 * Returns the first violation found in a lock's history, or null if there is none.
 * @param operations The `acquire`, `renew`, `release` and `holder` operations on the lock.
 * @param sessions The keepalives and closes of all sessions.
 */
export function judgeLock(operations: readonly Operation[], sessions: SessionEvents, meta: Meta): Finding | null {
  const history = new LockHistory(operations, sessions, meta);
  for (const check of checks) {
    const findings = new Findings();
    check(history, findings);
    if (findings.best !== null) return findings.best;
  }
  return null;
}

/**
 * Checks that an `acquire` is rejected only while some session may hold the lock. The check is skipped if the history
 * sets `denyFree`.
 */
function checkRejectedAcquires(history: LockHistory, findings: Findings): void {
  if (history.meta.denyFree) return;
  const holds = new PrefixBest<Grant | UnknownAcquire>(
    [...history.grants, ...history.unknownAcquires],
    ({ possibly }) => possibly.from,
    (a, b) => order(a.possibly.until, b.possibly.until),
  );
  for (const acquire of history.operations) {
    if (acquire.kind !== 'acquire' || !acquire.certain || acquire.accepted !== false) continue;
    const hold = holds.upTo(acquire.ret);
    if (hold !== undefined && hold.possibly.until >= acquire.call) continue;
    const before = hold === undefined || !('token' in hold) ? [] : operationsOf(hold);
    const why = `${nameOf(acquire)} was rejected, but no session can have held the lock during the request.`;
    findings.add('refused-while-free', [...before, acquire], why);
  }
}

/**
 * Checks a resource that is guarded by fencing tokens: after it has accepted a token, it must reject all lower tokens
 * (L2, L9).
 */
export function judgeFence(operations: readonly Operation[]): Finding | null {
  const findings = new Findings();
  const accepted = operations.filter((operation) => operation.certain && operation.accepted === true);
  const greatest = new PrefixBest(
    accepted,
    ({ ret }) => ret,
    (a, b) => compareDecimals(a.token as string, b.token as string),
  );
  for (const write of accepted) {
    const before = greatest.before(write.call);
    if (before === undefined || compareDecimals(before.token as string, write.token as string) <= 0) continue;
    const why = `${nameOf(write)} was accepted, but ${nameOf(before)} had been accepted before that write was sent.`;
    findings.add('fence-broken', [before, write], why);
  }
  return findings.best;
}
