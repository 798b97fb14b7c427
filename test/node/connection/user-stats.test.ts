import test from 'ava';
import { User } from '../../../src/node/access/user.ts';
import { UserStats } from '../../../src/node/connection/user-stats.ts';

test('users after the first 100 share one series', (t) => {
  const stats = new UserStats();
  for (let at = 0; at < 2000; at += 1) stats.of(new User(`u${at % 1000}`)).requests += 1;
  const [, series] = stats.series('requests');
  t.is(Object.keys(series).length, 102);
  t.like(series, { '(secret)': 0, u0: 2, u99: 2, '(other)': 1800 });
});
