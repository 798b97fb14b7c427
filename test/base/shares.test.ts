/** Tests the rule by which users share a limit. */
import test from 'ava';
import { admitsAnother, NO_USER, Shares } from '../../src/base/shares.ts';

function takeAll(shares: Shares, user: number, limit: number): number {
  let taken = 0;
  for (; shares.admits(user, 1, limit); taken += 1) shares.add(user, 1);
  return taken;
}

test('when users share a resource limit, each user can take at most 7/8 of the capacity that the other users have left free', (t) => {
  const shares = new Shares();
  t.deepEqual(
    [1, 2, 3, 4, 5].map((user) => takeAll(shares, user, 512)),
    [448, 56, 7, 1, 0],
  );
  shares.add(1, -448);
  t.is(takeAll(shares, 5, 512), 392);
});

test('the per-user cap on a shared resource does not apply to a caller without a user ID, or if the cluster has only one user', (t) => {
  t.is(takeAll(new Shares(), NO_USER, 512), 512);
  t.is(takeAll(new Shares({ isShared: false }), 1, 512), 512);
});

test('when users share a resource with a capacity of eight, a user that holds seven units is denied the last one, but another user gets it', (t) => {
  const users = new Array<number>(7).fill(1);
  t.false(admitsAnother({ isShared: true }, 1, users, 8));
  t.true(admitsAnother({ isShared: true }, 2, users, 8));
  t.true(admitsAnother({ isShared: false }, 1, users, 8));
  t.false(admitsAnother({ isShared: false }, 2, [...users, 1], 8));
});
