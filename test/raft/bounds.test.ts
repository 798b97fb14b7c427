/** Tests what this implementation adds to the Raft paper: limits on all queues, and the handling of process pauses. */
import test from 'ava';
import { append, between, entriesOf, entryText, heartbeat, Single, show } from './support/messages.ts';

test('the leader limits the number of append messages in flight to a follower', (t) => {
  const node = new Single({ settings: { inFlightMessagesMax: 3 } });
  node.elect();
  node.acknowledge(2);
  node.sent.length = 0;
  for (let count = 0; count < 10; count += 1) node.propose('x');
  t.is(node.sent.filter(({ type, to }) => type === 'append' && to === 2).length, 3);
  t.is(node.raft.progress.get(2)?.inFlight.count, 3);
  node.acknowledge(2, 2);
  t.is(node.raft.progress.get(2)?.inFlight.count, 3);
});

test('the leader limits the bytes of append messages in flight to a follower', (t) => {
  const node = new Single({ settings: { inFlightBytesMax: 500 } });
  node.elect();
  node.acknowledge(2);
  for (let count = 0; count < 10; count += 1) node.propose('x'.repeat(200));
  t.is(node.raft.progress.get(2)?.inFlight.count, 2);
});

test('an append message is limited in size but always carries at least one entry', (t) => {
  const node = new Single({ settings: { messageBytesMax: 300 } });
  node.elect();
  for (const length of [100, 100, 1000, 10]) node.propose('x'.repeat(length));
  node.sent.length = 0;
  node.acknowledge(2, 1);
  const sizes = node.sent.map((message) => (message.type === 'append' ? message.entries.length : 0));
  t.deepEqual(sizes, [1, 1, 1, 1]);
});

test('several proposals made in a row are sent to a follower in one append message', (t) => {
  const node = new Single();
  node.elect();
  node.acknowledge(2);
  for (const byte of [1, 2, 3]) node.raft.propose(Uint8Array.of(byte), node.nowMs);
  const appends = node.turn().filter(({ to }) => to === 2);
  t.is(appends.length, 1);
  t.is(appends[0]?.type === 'append' && appends[0].entries.length, 3);
});

test('the leader rejects a proposal if the entry, the uncommitted entries or the log would be too large', (t) => {
  const node = new Single({
    settings: { entryBytesMax: 100, uncommittedBytesMax: 300, logBytesMax: 1000, compactBytes: 900 },
  });
  node.elect();
  node.acknowledge(2);
  t.is(node.propose('x'.repeat(101)), 'too-large');
  t.is(node.propose('x'.repeat(100)), '2/1');
  t.is(node.propose('x'.repeat(100)), '3/1');
  t.is(node.propose('x'.repeat(100)), 'full');
  node.acknowledge(2);
  t.is(node.propose('x'.repeat(100)), '4/1');
  for (let left = 3; left > 0; left -= 1) {
    node.acknowledge(2);
    node.propose('x'.repeat(100));
  }
  node.acknowledge(2);
  t.is(node.propose('x'.repeat(100)), 'full');
  t.true(node.raft.wantsSnapshot);
  t.true(node.raft.compact(new Uint8Array(0)));
  node.turn();
  t.is(node.propose('x'.repeat(100)), '8/1');
});

test('a node queues at most `outboxMax` outgoing messages and drops the rest', (t) => {
  const node = new Single({ term: 1, settings: { outboxMax: 5 } });
  for (let round = 0; round < 20; round += 1) node.raft.step(heartbeat(2, 1, 0, round), 0);
  t.is(node.turn().length, 5);
});

test('ready() returns the next batch of messages only after advance() is called', (t) => {
  const node = new Single();
  node.raft.step(heartbeat(2, 1), 0);
  t.not(node.raft.ready(), null);
  node.raft.step(heartbeat(2, 1, 0, 2), 0);
  t.is(node.raft.ready(), null);
  node.raft.advance();
  t.deepEqual(node.raft.ready()?.messages.map(show), ['1→2 heartbeat-reply term 1 round 2']);
});

test('a follower that resumes from a pause waits a full election timeout before it campaigns', (t) => {
  const node = new Single({ term: 1 });
  node.step(heartbeat(2, 1));
  node.wait(500);
  node.nowMs += 60_000;
  node.raft.tick(node.nowMs);
  t.is(node.status.role, 'follower');
  node.wait(599);
  t.is(node.status.role, 'follower');
  node.wait(1);
  t.is(node.status.role, 'pre-candidate');
});

test('a leader that resumes from a pause rejects proposals until a majority confirms it', (t) => {
  const node = new Single();
  node.elect();
  node.acknowledge(2);
  t.true(node.status.mayAct);
  node.nowMs += 60_000;
  t.is(node.propose('x'), 'unconfirmed');
  t.is(node.change('remove', 3), 'unconfirmed');
  t.false(node.status.mayAct);
  t.is(node.status.role, 'leader');
  const beat = node.sent.findLast(({ type }) => type === 'heartbeat');
  node.step({ ...between(2, 1), type: 'heartbeat-reply', round: 1 }); // This reply is from before the pause.
  t.is(node.propose('x'), 'unconfirmed');
  node.step({ ...between(2, 1), type: 'heartbeat-reply', round: beat?.type === 'heartbeat' ? beat.round : 0 });
  t.true(node.status.mayAct);
  t.is(node.propose('x'), '2/1');
});

test('a short pause voids a confirmation only if the leader has had a heartbeat interval to act on it', (t) => {
  const node = new Single();
  node.elect();
  node.acknowledge(2);
  const pause = (): boolean => {
    node.nowMs += 250;
    node.raft.tick(node.nowMs);
    node.turn();
    return node.status.mayAct;
  };
  t.false(pause());
  const beat = node.sent.findLast(({ type }) => type === 'heartbeat');
  node.step({ ...between(2, 1), type: 'heartbeat-reply', round: beat?.type === 'heartbeat' ? beat.round : 0 });
  t.true(pause());
  node.wait(100);
  t.false(pause());
});

test('a leader that resumes from a pause and gets no replies steps down after an election timeout', (t) => {
  const node = new Single();
  node.elect();
  node.nowMs += 60_000;
  node.raft.tick(node.nowMs);
  node.wait(500);
  t.is(node.status.role, 'leader');
  node.wait(200);
  t.is(node.status.role, 'follower');
});

test('the election timeout runs from the last heartbeat, and a pre-vote request does not reset it', (t) => {
  const node = new Single({ term: 1 });
  node.step(heartbeat(2, 1));
  node.wait(400);
  node.step({ ...between(3, 1), type: 'pre-vote', lastIndex: 0, lastTerm: 0 });
  t.is(node.raft.nextTimerMs, 500);
  t.is(node.status.leaderHeardMs, 0);
  node.wait(200);
  t.is(node.status.role, 'pre-candidate');
  t.is(node.status.leaderHeardMs, 0);
});

test('unanswered pre-vote requests are resent at every heartbeat interval', (t) => {
  const node = new Single();
  node.wait(600);
  node.step({ ...between(2, 0), type: 'pre-vote-reply', isGranted: false });
  t.deepEqual(node.wait(200).map(show), ['1→3 pre-vote term 1 last 0/0', '1→3 pre-vote term 1 last 0/0']);
});

test('the leader resends a snapshot that the follower does not acknowledge', (t) => {
  const node = new Single({ settings: { keptEntries: 0 } });
  node.elect();
  node.propose('a');
  node.acknowledge(2);
  node.raft.compact(Uint8Array.of(1));
  node.turn();
  node.sent.length = 0;
  for (let round = 1; round < 25; round += 1) {
    for (const from of [2, 3]) node.step({ ...between(from, 1), type: 'heartbeat-reply', round });
    node.wait(100);
  }
  t.is(node.sent.filter(({ type }) => type === 'snapshot').length, 2);
});

test('compact rejects a snapshot that exceeds snapshotBytesMax', (t) => {
  const node = new Single({ settings: { snapshotBytesMax: 2 } });
  node.elect();
  node.acknowledge(2);
  t.false(node.raft.compact(new Uint8Array(3)));
  t.true(node.raft.compact(new Uint8Array(2)));
});

test('committed entries are delivered in batches limited by applyBytesMax', (t) => {
  const node = new Single({ settings: { applyBytesMax: 200 } });
  node.elect();
  for (const text of ['a', 'b', 'c', 'd', 'e']) node.propose(text);
  node.readies.length = 0;
  node.acknowledge(2);
  t.deepEqual(
    node.readies.map(({ committed }) => committed.map(entryText)).filter(({ length }) => length > 0),
    [
      ['1/1 nothing', '2/1 "a"', '3/1 "b"'],
      ['4/1 "c"', '5/1 "d"', '6/1 "e"'],
    ],
  );
});

test('a follower whose write is pending replies to heartbeats, but acknowledges no entry', (t) => {
  const node = new Single({ term: 1, settings: { outboxMax: 3 } });
  for (let left = 5; left > 0; left -= 1) node.raft.step(append(2, 1, { entries: entriesOf([1]), commit: 1 }), 0);
  node.raft.step(heartbeat(2, 1), 0);
  const output = node.raft.expedite();
  t.deepEqual(output?.messages.map(show), ['1→2 heartbeat-reply term 1 round 1']);
  t.deepEqual(output?.committed, entriesOf([1]));
});

test('a sole voter sends nothing to a learner until its term is on disk', (t) => {
  const node = new Single({ members: { voters: [1], learners: [2] } });
  node.raft.step({ ...between(0, 0), type: 'time-out-now' }, 0);
  t.is(node.status.role, 'leader');
  t.is(node.raft.expedite(), null);
  t.not(node.turn().length, 0);
});
