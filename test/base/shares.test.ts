/** Tests the rule by which users share a limit. */
import test from 'ava';
import { admitsAnother, NO_USER, Shares } from '../../src/base/shares.ts';

function takeAll(shares: Shares, user: number, limit: number): number {
  let taken = 0;
  for (; shares.admits(user, 1, limit); taken += 1) shares.add(user, 1);
  return taken;
}

test('each user can take seven eighths of the shared limit that the previous users have left', (t) => {
  const shares = new Shares();
  t.deepEqual(
    [1, 2, 3, 4, 5].map((user) => takeAll(shares, user, 512)),
    [448, 56, 7, 1, 0],
  );
  shares.add(1, -448);
  t.is(takeAll(shares, 5, 512), 392);
});

test('a caller without a user, and the only user of a cluster, can take the entire limit', (t) => {
  t.is(takeAll(new Shares(), NO_USER, 512), 512);
  t.is(takeAll(new Shares({ isShared: false }), 1, 512), 512);
});

test('admitsAnother keeps the last of eight items for another user', (t) => {
  const users = new Array<number>(7).fill(1);
  t.false(admitsAnother({ isShared: true }, 1, users, 8));
  t.true(admitsAnother({ isShared: true }, 2, users, 8));
  t.true(admitsAnother({ isShared: false }, 1, users, 8));
  t.false(admitsAnother({ isShared: false }, 2, [...users, 1], 8));
});
