/**
 * Checks that a lock has at most one holder at a time and that its fencing tokens increase.
 *
 * Tokens define the order of grants, so a grant must not be acknowledged while a grant with a lower token is definitely
 * still held:
 *
 *     token 1   ├──┤═══════════════╡ definitely held until here
 *     token 2          ├──┤ granted by here, so there are two holders
 */

import { nameOf } from '../describe.ts';
import type { Findings } from '../finding.ts';
import { compareDecimals } from '../history/decimal.ts';
import type { Operation } from '../history/operation.ts';
import { order, PrefixBest } from '../prefix-best.ts';
import type { Grant } from './grant.ts';
import type { LockHistory } from './lock-history.ts';

/** Reports two grants of a lock that were definitely held at the same time, regardless of their tokens. */
export function checkOverlap({ grants }: LockHistory, findings: Findings): void {
  let longest: Grant | null = null;
  for (const grant of [...grants].sort((a, b) => order(a.surely.from, b.surely.from))) {
    if (grant.surely.from >= grant.surely.until) continue;
    if (longest !== null && grant.surely.from < longest.surely.until) reportTwoHolders(longest, grant, findings);
    if (longest === null || grant.surely.until > longest.surely.until) longest = grant;
  }
}

export function checkTokens({ grants }: LockHistory, findings: Findings): void {
  for (const [i, grant] of grants.entries()) {
    const twin = grants[i + 1];
    if (twin?.token !== grant.token) continue;
    const proof = [grant.acquire, twin.acquire];
    findings.add('token-reused', proof, `${proof.map(nameOf).join(' and ')} were both granted token ${grant.token}.`);
  }
}

export function checkTokenOrder({ grants }: LockHistory, findings: Findings): void {
  const greatest = new PrefixBest(
    grants,
    ({ acquire }) => acquire.ret,
    (a, b) => compareDecimals(a.token, b.token),
  );
  for (const grant of grants) {
    const before = greatest.before(grant.acquire.call);
    if (before === undefined || compareDecimals(before.token, grant.token) <= 0) continue;
    findings.add(
      'token-back',
      [before.acquire, grant.acquire],
      `${nameOf(grant.acquire)} was granted token ${grant.token}, but token ${before.token} had been granted before that request was sent.`,
    );
  }
}

/**
 * Checks that each lock grant was acknowledged only after all grants with lower tokens could have ended. It assumes
 * that the token order has already been verified.
 */
export function checkSuccession({ grants }: LockHistory, findings: Findings): void {
  let longest: Grant | null = null;
  for (const grant of grants) {
    if (longest !== null && grant.acquire.ret < longest.surely.until) reportTwoHolders(longest, grant, findings);
    if (longest === null || grant.surely.until > longest.surely.until) longest = grant;
  }
}

function reportTwoHolders(first: Grant, second: Grant, findings: Findings): void {
  const [one, other] = [nameOf(first.acquire), nameOf(second.acquire)];
  findings.add(
    'two-holders',
    [...operationsOf(first), ...operationsOf(second)],
    `${one} was granted token ${first.token}, and that grant had not been released or expired when ` +
      `${other} was granted token ${second.token}.`,
  );
}

/**
 * Returns the operations that a report lists for a lock grant: the `acquire`, the last renewal, and the operation that
 * ended the grant.
 */
export function operationsOf({ acquire, renewal, end }: Grant): Operation[] {
  return [acquire, renewal, end].filter((operation) => operation !== null);
}
