import test from 'ava';
import { NO_USER, SHARE_MAX } from '../../../src/base/shares.ts';
import { WatchShares } from '../../../src/state/feeds/watch-shares.ts';
import fc from '../../helpers/fast-check.ts';

test('when one caller has used up the limit of 1,024 watches, a second user may still exceed the limit by 128 watches and a third by 16', (t) => {
  const shares = new WatchShares();
  for (const owner of [NO_USER, 2, 3]) while (shares.admits(owner, 1, 1024)) shares.add(owner, 1);
  t.deepEqual([shares.heldBy(NO_USER), shares.heldBy(2), shares.heldBy(3)], [1024, 128, 16]);
  shares.add(NO_USER, -1024);
  t.deepEqual([shares.used, shares.usedUpTo(100)], [144, 16]);
});

test('the watches of all users together never exceed the watch limit by more than one seventh', async (t) => {
  const requests = fc.array(fc.tuple(fc.nat(5), fc.integer({ min: 1, max: 300 })), { maxLength: 50, size: 'max' });
  const property = fc.property(requests, (steps) => {
    const shares = new WatchShares();
    for (const [owner, amount] of steps) {
      if (shares.admits(owner, amount, 1000)) shares.add(owner, amount);
      else t.true(shares.used + amount > 1000);
    }
    t.true(shares.used < 1000 / SHARE_MAX);
  });
  await fc.assert(property);
});
