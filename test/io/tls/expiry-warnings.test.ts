/** Tests how long before its expiry a certificate causes a warning. */
import test from 'ava';
import { authorityWarningStartMs, type Validity, warningStartMs } from '../../../src/io/tls/expiry-warnings.ts';

const DAY_MS = 86_400_000;
const valid = (fromDay: number, toDay: number): Validity => ({
  validFromDate: new Date(fromDay * DAY_MS),
  validToDate: new Date(toDay * DAY_MS),
});

for (const [lifetime, notice] of [
  [1, 0.05],
  [14, 0.7],
  [30, 7.5],
  [56, 14],
  [90, 14],
  [280, 14],
  [730, 36.5],
] as const)
  test(`a certificate that is valid for ${lifetime} days causes a warning for the last ${notice}`, (t) => {
    t.is(Math.round(warningStartMs(valid(-lifetime, 0))), -Math.round(notice * DAY_MS));
  });

for (const [title, lifetime, leafEndDay, notice] of [
  ['a long-lived CA', 3650, -100, 30],
  ['a short-lived CA that expires before the leaf', 2, 1, 30],
  ['a short-lived CA that expires with the leaf', 2, 0, 0.1],
] as const)
  test(`${title} causes a warning for the last ${notice} days`, (t) => {
    t.is(authorityWarningStartMs(valid(-lifetime, 0), valid(leafEndDay - 1, leafEndDay)), -notice * DAY_MS);
  });
