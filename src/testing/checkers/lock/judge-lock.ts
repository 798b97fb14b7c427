/**
 * Runs all checks on the history of one lock. The checks are sound but not complete: every reported violation is real,
 * but some invalid histories may pass.
 */

import { type Finding, Findings } from '../finding.ts';
import type { Meta } from '../history/meta.ts';
import type { Operation } from '../history/operation.ts';
import { checkClaims } from './claims.ts';
import { checkOverlap, checkSuccession, checkTokenOrder, checkTokens } from './exclusion.ts';
import { checkHolders } from './holder.ts';
import { LockHistory, type SessionEvents } from './lock-history.ts';
import { checkRefusedAcquires } from './refusal.ts';

type Check = (history: LockHistory, findings: Findings) => void;

const checks: readonly Check[] = [
  checkTokens,
  checkOverlap,
  checkTokenOrder,
  checkSuccession,
  checkClaims,
  checkRefusedAcquires,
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
