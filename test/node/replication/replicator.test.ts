/** How followers learn the commit point when no later entry carries it. */
import test from 'ava';
import { type Follower, FollowerState } from '../../../src/replication/follower.ts';
import { Planes } from '../support/planes.ts';
import { TestSession } from '../support/session.ts';

test('R13: a follower that acknowledges late still applies the last write', (t) => {
  const planes = new Planes(3, 2);
  const session = new TestSession(planes, 'a', 600_000);
  const late = planes.node(2);
  planes.change({ isr: [0, 1] });
  // This is the state of a follower that has just installed a snapshot.
  (planes.primary.primary.follower(late.slot) as Follower).state = FollowerState.unknown;
  late.stopped = true;
  session.put('key', 'value');
  planes.beat(2);
  t.is(planes.node(1).replica?.state.keys.size, 1);
  late.stopped = false;
  planes.beat(3);
  t.is(late.replica?.log.next, planes.primary.log.next);
  t.is(late.replica?.state.keys.size, 1);
});
