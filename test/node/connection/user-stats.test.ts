import test from 'ava';
import { SUPERUSER } from '../../../src/node/access/access.ts';
import { type Grants, User } from '../../../src/node/access/user.ts';
import { UserStats } from '../../../src/node/connection/user-stats.ts';

test('users after the first 100 share one series', (t) => {
  const stats = new UserStats();
  for (let at = 0; at < 2000; at += 1) stats.of(new User(`u${at % 1000}`)).requests += 1;
  const [, series] = stats.series('requests', null);
  t.is(Object.keys(series).length, 102);
  t.like(series, { '(secret)': 0, u0: 2, u99: 2, '(other)': 1800 });
});

test('a restricted user beyond the first 100 sees the total as (other)', (t) => {
  const stats = new UserStats();
  for (let at = 0; at < 150; at += 1) stats.of(new User(`u${at}`)).errors += 1;
  t.deepEqual(stats.series('errors', new User('u149'))[1], { '(other)': 150 });
  t.deepEqual(stats.series('errors', new User('u7'))[1], { '(other)': 149, u7: 1 });
});

test('only administrators and readers of all of .schedules/ see the names of other users', (t) => {
  const stats = new UserStats();
  stats.of(new User('shop')).requests = 2;
  stats.of(new User('payroll')).requests = 30;
  stats.of(SUPERUSER).requests = 400;
  const seenWith = (grants: Grants): Record<string, number> => stats.series('requests', new User('shop', grants))[1];
  for (const grants of [{ admin: [''] }, { read: ['.schedules/'] }, { read: [''] }])
    t.deepEqual(seenWith(grants), { '(secret)': 400, shop: 2, payroll: 30 });
  for (const grants of [{}, { admin: ['shop/'] }, { read: ['shop/', '.schedules/shop/'] }, { write: [''], lock: [''] }])
    t.deepEqual(seenWith(grants), { shop: 2, '(other)': 430 });
});
