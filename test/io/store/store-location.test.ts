/** Which versions of `pg` a PostgreSQL store accepts. */
import test from 'ava';
import { resolveSettings } from '../../../src/io/store/libpq/settings.ts';
import { findPgVersionProblem, installedPgVersion } from '../../../src/io/store/store-location.ts';

function problemOf(version: string, query: string): string | null {
  return findPgVersionProblem(version, resolveSettings(`postgres://app@127.0.0.1/keys?sslmode=require&${query}`, {}));
}

test('an old version of the pg package is rejected only if it lacks a feature that the URL requires', (t) => {
  for (const [query, tooOld, oldest] of [
    ['channel_binding=prefer', '8.6.0', '8.7.0'],
    ['channel_binding=require', '8.13.3', '8.14.0'],
    ['sslnegotiation=direct', '8.21.0', '8.22.0'],
  ] as const) {
    t.true(problemOf(tooOld, query)?.includes(`pg ${oldest.slice(0, -2)} or later, but ${tooOld} is installed`));
    t.not(problemOf('7.99.0', query), null);
    for (const version of [oldest, '9.0.0', String(installedPgVersion())]) t.is(problemOf(version, query), null);
  }
  t.regex(String(installedPgVersion()), /^8\.\d+\.\d+$/);
});
