/**
 * Checks the responses to `holder` queries. The reported session must be one that could have held the lock. If a
 * session definitely held the lock throughout the query, that session must be reported.
 */

import { nameOf } from '../describe.ts';
import type { Findings } from '../finding.ts';
import type { Operation } from '../history/operation.ts';
import { order, PrefixBest } from '../prefix-best.ts';
import { operationsOf } from './exclusion.ts';
import type { Grant, Interval } from './grant.ts';
import { type LockHistory, ownerKey } from './lock-history.ts';

export function checkHolders(history: LockHistory, findings: Findings): void {
  const queries = history.operations.filter(({ kind, certain }) => kind === 'holder' && certain);
  if (queries.length === 0) return;
  const surely = new PrefixBest(
    history.grants,
    ({ surely }) => surely.from,
    (a, b) => order(a.surely.until, b.surely.until),
  );
  const holds = possibleHolds(history);
  for (const query of queries) {
    const grant = surely.before(query.call);
    if (grant !== undefined && grant.surely.until > query.ret) checkDefiniteHolder(query, grant, findings);
    if (query.holder !== null) checkPossibleHolder(holds, query, findings);
  }
}

/** Checks that a `holder` query returned the session and token of the grant that was held throughout the query. */
function checkDefiniteHolder(query: Operation, grant: Grant, findings: Findings): void {
  const sameToken = query.token === undefined || query.token === grant.token;
  if (query.holder === grant.session && sameToken) return;
  findings.add(
    'wrong-holder',
    [...operationsOf(grant), query],
    `${nameOf(query)} returned ${query.holder ?? 'no holder'}, but ${grant.session} held the lock with token ${grant.token} throughout the query.`,
  );
}

/** The intervals in which a lock may have been held, indexed both by session and by session plus token. */
type Holds = ReadonlyMap<string, PrefixBest<Interval>>;

function possibleHolds({ grants, unknownAcquires }: LockHistory): Holds {
  const holds = [
    ...grants.map(({ acquire, possibly }) => ({ name: sessionKey(acquire.session), ...possibly })),
    ...grants.map(({ acquire, possibly }) => ({ name: ownerKey(acquire), ...possibly })),
    // An acquire with an unknown outcome could have been granted any token.
    ...unknownAcquires.map(({ acquire, possibly }) => ({ name: unknownAcquireKey(acquire.session), ...possibly })),
  ];
  const intervals = Map.groupBy(holds, ({ name }) => name);
  const index = (list: readonly Interval[]) =>
    new PrefixBest(
      list,
      ({ from }) => from,
      (a, b) => order(a.until, b.until),
    );
  return new Map([...intervals].map(([name, list]) => [name, index(list)]));
}

function checkPossibleHolder(holds: Holds, query: Operation, findings: Findings): void {
  const { holder, token, call, ret } = query;
  const session = holder ?? undefined;
  const granted = token === undefined ? sessionKey(session) : ownerKey({ session, token });
  const meets = (name: string) => (holds.get(name)?.upTo(ret)?.until ?? Number.NEGATIVE_INFINITY) >= call;
  if (meets(granted) || meets(unknownAcquireKey(session))) return;
  const why = `${nameOf(query)} returned session ${holder}, which cannot have held the lock at that time.`;
  findings.add('wrong-holder', [query], why);
}

function sessionKey(session: string | undefined): string {
  return `session ${session}`;
}

function unknownAcquireKey(session: string | undefined): string {
  return `shadow ${session}`;
}
