/**
 * Checks that an `acquire` is rejected only while some session may hold the lock. The check is skipped if the history
 * sets `denyFree`.
 */

import { nameOf } from '../describe.ts';
import type { Findings } from '../finding.ts';
import { order, PrefixBest } from '../prefix-best.ts';
import { operationsOf } from './exclusion.ts';
import type { Grant } from './grant.ts';
import type { LockHistory, UnknownAcquire } from './lock-history.ts';

export function checkRefusedAcquires(history: LockHistory, findings: Findings): void {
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
