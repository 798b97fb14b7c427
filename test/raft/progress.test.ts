import test from 'ava';
import { InFlight, Progress } from '../../src/raft/progress.ts';
import { defaultRaftSettings } from '../../src/raft/settings.ts';
import { entry } from './support/messages.ts';

const settings = { ...defaultRaftSettings, inFlightMessagesMax: 2 };

test("the leader sends one append per heartbeat while it searches for a follower's last matching entry", (t) => {
  const progress = new Progress(2, 5, settings, 0);
  progress.roundSent = 3;
  progress.sent([entry(5, 1)]);
  t.true(progress.isPaused);
  t.is(progress.next, 5);
  progress.onHeartbeatReply(3);
  t.true(progress.isPaused);
  progress.onHeartbeatReply(4);
  t.false(progress.isPaused);
});

test("the leader pipelines appends up to the in-flight limit once a follower's log matches", (t) => {
  const progress = new Progress(2, 5, settings, 0);
  progress.accepted(4, 0);
  t.is(progress.state, 'replicate');
  progress.sent([entry(5, 1), entry(6, 1)]);
  t.is(progress.next, 7);
  progress.sent([entry(7, 1)]);
  t.true(progress.isPaused);
  progress.accepted(6, 0);
  t.false(progress.isPaused);
  t.is(progress.match, 6);
  // Replies can be lost, so each acknowledged heartbeat allows one more append.
  progress.sent([entry(8, 1)]);
  t.true(progress.isPaused);
  progress.onHeartbeatReply(1);
  t.false(progress.isPaused);
});

test("after a rejected append, the leader backs up, but never below the follower's match index", (t) => {
  const progress = new Progress(2, 9, settings, 0);
  t.false(progress.rejected(7, 3), 'the rejection is not for the probe in flight');
  t.true(progress.rejected(8, 3));
  t.is(progress.next, 4);
  progress.accepted(3, 0);
  progress.sent([entry(4, 1), entry(5, 1)]);
  t.false(progress.rejected(3, 1), 'overtaken');
  t.true(progress.rejected(5, 0));
  t.is(progress.state, 'probe');
  t.is(progress.next, 4);
});

test('after sending a snapshot, the leader pauses appends until the follower can catch up from the log', (t) => {
  const progress = new Progress(2, 1, settings, 0);
  progress.sentSnapshot(50, 7);
  t.true(progress.isPaused);
  t.is(progress.snapshotSentMs, 7);
  t.is(progress.next, 51);
  progress.accepted(10, 40);
  t.is(progress.state, 'snapshot');
  progress.accepted(45, 40);
  t.is(progress.state, 'replicate');
  t.is(progress.next, 46);
});

test('InFlight limits appends by count and by bytes, and frees them in order', (t) => {
  const sent = new InFlight(3, 100);
  sent.add(1, 60);
  t.false(sent.isFull);
  sent.add(2, 60);
  t.true(sent.isFull);
  sent.freeTo(1);
  t.deepEqual([sent.count, sent.bytes], [1, 60]);
  sent.freeOldest();
  sent.freeOldest();
  t.deepEqual([sent.count, sent.bytes], [0, 0]);
  for (const index of [3, 4, 5]) sent.add(index, 1);
  t.true(sent.isFull);
  t.throws(() => sent.add(6, 1), { message: /too many append messages in flight/ });
  sent.clear();
  t.deepEqual([sent.count, sent.bytes], [0, 0]);
});

test('H14: a follower that has not replied to a new leader has no time at which it stored an entry', (t) => {
  t.is(new Progress(2, 5, settings, 1000).storedMs, Number.NEGATIVE_INFINITY);
});
