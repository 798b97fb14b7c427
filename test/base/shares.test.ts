/** Tests the rule by which users share a limit. */
import test from 'ava';
import { admitsAnother, NO_USER, Shares } from '../../src/base/shares.ts';

function takeAll(shares: Shares, user: number, limit: number): number {
  let taken = 0;
  for (; shares.admits(user, 1, limit); taken += 1) shares.add(user, 1);
  return taken;
}

test('a user can take at most 7/8 of what other users have left free of a shared limit', (t) => {
  const shares = new Shares();
  t.deepEqual(
    [1, 2, 3, 4, 5].map((user) => takeAll(shares, user, 512)),
    [448, 56, 7, 1, 0],
  );
  shares.add(1, -448);
  t.is(takeAll(shares, 5, 512), 392);
});

test("an anonymous caller or a cluster's only user can use up an entire shared limit", (t) => {
  t.is(takeAll(new Shares(), NO_USER, 512), 512);
  t.is(takeAll(new Shares({ isShared: false }), 1, 512), 512);
});

test('with a shared limit of eight, a user that already holds seven items is denied the last one', (t) => {
  const users = new Array<number>(7).fill(1);
  t.false(admitsAnother({ isShared: true }, 1, users, 8));
  t.true(admitsAnother({ isShared: true }, 2, users, 8));
  t.true(admitsAnother({ isShared: false }, 1, users, 8));
  t.false(admitsAnother({ isShared: false }, 2, [...users, 1], 8));
});
