import test from 'ava';
import { Attachment, NO_SEQUENCE, Session } from '../../../src/client/requests/session.ts';
import fc from '../../helpers/fast-check.ts';

/** Takes `count` sequence numbers and acknowledges each of them. */
function pass(attachment: Attachment, count: number): void {
  for (let step = 0; step < count; step += 1) attachment.acknowledge(attachment.takeSequence());
}

test('R22: lowestUnacknowledged is the sequence number of the oldest write without a reply', (t) => {
  const attachment = new Attachment();
  t.deepEqual(
    [1, 2, 3].map(() => attachment.takeSequence()),
    [1, 2, 3],
  );
  t.is(attachment.lowestUnacknowledged, 1);
  attachment.acknowledge(2);
  t.is(attachment.lowestUnacknowledged, 1);
  attachment.acknowledge(1);
  t.is(attachment.lowestUnacknowledged, 3);
  attachment.acknowledge(3);
  t.is(attachment.lowestUnacknowledged, 4);
});

test('R22: acknowledging a write twice does not change the lowest unacknowledged sequence number', (t) => {
  const attachment = new Attachment();
  for (let count = 0; count < 5; count += 1) attachment.takeSequence();
  attachment.acknowledge(3);
  attachment.acknowledge(3);
  attachment.acknowledge(1);
  attachment.acknowledge(1);
  t.is(attachment.lowestUnacknowledged, 2);
  attachment.acknowledge(2);
  t.is(attachment.lowestUnacknowledged, 4);
});

test('R22: lowestUnacknowledged is correct for any order of acknowledgements', async (t) => {
  const order = fc.shuffledSubarray(Array.from({ length: 40 }, (_, index) => index + 1));
  const run = fc.property(order, (answers) => {
    const attachment = new Attachment();
    for (let count = 0; count < 40; count += 1) attachment.takeSequence();
    const open = new Set(Array.from({ length: 41 }, (_, index) => index + 1));
    for (const sequence of answers) {
      attachment.acknowledge(sequence);
      open.delete(sequence);
      t.is(attachment.lowestUnacknowledged, Math.min(...open));
    }
  });
  await fc.assert(run);
});

test('reopening a session on a partition resets its sequence numbers to 1', (t) => {
  const attachment = new Attachment();
  pass(attachment, 5);
  attachment.takeSequence();
  attachment.acknowledge(attachment.takeSequence());
  attachment.attachedAt(9, 7, 1000);
  t.is(attachment.lowestUnacknowledged, 1);
  t.is(attachment.takeSequence(), 1);
  attachment.acknowledge(1);
  t.is(attachment.lowestUnacknowledged, 2);
  pass(attachment, 10);
  t.is(attachment.lowestUnacknowledged, 12);
});

test('a session on a partition is identified by the log position at which it was opened', (t) => {
  const attachment = new Attachment();
  t.false(attachment.is(0, 0));
  attachment.attaching = true;
  attachment.attachedAt(9, 7, 1000);
  t.true(attachment.is(9, 7));
  t.false(attachment.is(9, 8));
  t.false(attachment.is(8, 7));
  t.false(attachment.attaching);
  t.is(attachment.leaseUntilMs, 1000);
  attachment.lost();
  t.false(attachment.is(9, 7));
  t.is(attachment.leaseUntilMs, 0);
});

test('a session has a random ID and tracks the partitions on which it is open', (t) => {
  const random = { u32: () => 0, fill: (target: Uint8Array) => target.fill(0xab) };
  const owner = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8);
  const session = new Session(10_000, random, owner);
  t.deepEqual(session.id, Uint8Array.of(...owner, ...new Uint8Array(8).fill(0xab)));
  t.is(session.leaseMs, 10_000);
  t.is(session.at(3), session.at(3));
  t.not(session.at(3), session.at(4));
  t.deepEqual(session.attached(), []);
  session.at(200).attachedAt(9, 2, 0);
  session.at(3).attachedAt(9, 2, 0);
  t.deepEqual(session.attached(), [3, 200]);
  session.at(3).lost();
  t.deepEqual(session.attached(), [200]);
});

test('a write is never assigned the sequence number that is reserved to mean "none"', (t) => {
  const attachment = new Attachment();
  for (let count = 0; count < 1000; count += 1) t.not(attachment.takeSequence(), NO_SEQUENCE);
});
