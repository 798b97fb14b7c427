import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import { Attachments } from '../../src/replication/attachments.ts';
import { RecordStatus } from '../../src/replication/outcomes.ts';
import fc from '../helpers/fast-check.ts';

const utf8 = new TextEncoder();

/** Returns a session ID that is derived from `name`. */
function idOf(name: string): Uint8Array {
  const id = new Uint8Array(16);
  id.set(utf8.encode(name));
  return id;
}

function add(attachments: Attachments, name: string, epoch: number, operation: number): number {
  return attachments.add({ epoch, operation, session: idOf(name), leaseMs: 10_000, name: utf8.encode(`host:${name}`) });
}

function record(attachments: Attachments, slot: number, sequence: number): void {
  attachments.outcomes.record(slot, sequence, 0, RecordStatus.applied, 9, 4, 0, 0);
}

test('R22: a client session can be looked up by its ID, or by the epoch and number of the log entry that registered it', (t) => {
  const attachments = new Attachments();
  const slot = add(attachments, 'ab', 9, 2);
  t.is(attachments.find(9, 2), slot);
  t.is(attachments.find(8, 2), -1);
  t.is(attachments.find(9, 3), -1);
  t.is(attachments.findSession(idOf('ab'), 0), slot);
  t.is(attachments.findSession(idOf('cd'), 0), -1);
  t.is(attachments.size, 1);
  const { epoch, operation, session, name, leaseMs } = attachments.ofSession(`6162${'0'.repeat(28)}`) ?? {};
  t.deepEqual([epoch, operation, session, name, leaseMs], [9, 2, `6162${'0'.repeat(28)}`, 'host:ab', 10_000]);
  t.is(attachments.atSlot(slot + 1), null);
  t.is(attachments.atSlot(-1), null);
});

test('R22: a client session can be looked up if it was registered in an epoch above 2³¹', (t) => {
  const attachments = new Attachments();
  const slot = add(attachments, 'ab', 2 ** 32 - 1, 2 ** 31 - 1);
  t.is(attachments.find(2 ** 32 - 1, 2 ** 31 - 1), slot);
  t.is(attachments.epoch(slot), 2 ** 32 - 1);
});

test('R22: a client session that is removed and registered again keeps none of its earlier state', (t) => {
  const attachments = new Attachments();
  const former = add(attachments, 'ab', 9, 2);
  record(attachments, former, 1);
  attachments.renewals.end(former);
  attachments.remove(former);
  const present = add(attachments, 'ab', 9, 7);
  t.is(attachments.find(9, 2), -1);
  t.is(attachments.findSession(idOf('ab'), 0), present);
  t.is(present, former);
  t.is(attachments.outcomes.status(present, 1), RecordStatus.none);
  t.false(attachments.renewals.isEnding(present));
});

test('R22: two client sessions are not confused if the log entries that registered them have the same number but different epochs', (t) => {
  const attachments = new Attachments();
  const older = add(attachments, 'ab', 9, 2);
  const newer = add(attachments, 'cd', 10, 2);
  t.is(attachments.find(9, 2), older);
  t.is(attachments.find(10, 2), newer);
  attachments.remove(older);
  t.is(attachments.find(9, 2), -1);
  t.is(attachments.find(10, 2), newer);
});

test('L6: hasSessionPrefix() matches the start of a session ID only if the prefix is given as whole bytes in lowercase hex', (t) => {
  const attachments = new Attachments();
  const slot = add(attachments, 'a\x9f', 9, 2);
  for (const digits of ['', '61', '61c29f00', `61c29f${'0'.repeat(26)}`])
    t.true(attachments.hasSessionPrefix(slot, digits));
  for (const digits of ['-', '6', '71', '61C29F', '61c29f01'])
    t.false(attachments.hasSessionPrefix(slot, digits), digits);
});

test('R22: stored request results count toward memory use until the client acknowledges them', (t) => {
  const attachments = new Attachments();
  const { outcomes } = attachments;
  const [one, other] = [add(attachments, 'ab', 9, 2), add(attachments, 'cd', 9, 3)];
  t.is(outcomes.bytesNeeded(one, 60, 0), 0, 'a few records need no extra memory');
  const { bytes } = attachments;
  const needed = outcomes.bytesNeeded(one, 1000, 0);
  t.true(needed > 1000 * 8);
  for (const ahead of [1000, 1001, 300]) record(attachments, one, ahead);
  t.is(attachments.bytes, bytes + needed);
  t.is(outcomes.bytesNeeded(one, 1002, 0), 0);
  t.is(outcomes.bytesNeeded(one, 6000, 5999), 0, 'the watermark advances with the sequence');
  t.is(outcomes.bytesNeeded(other, 1000, 0), needed);
  for (let lowestUnanswered = 1002; lowestUnanswered < 1020; lowestUnanswered += 1)
    outcomes.advance(one, lowestUnanswered);
  t.true(attachments.bytes < bytes + 500, 'acknowledged outcomes use no memory');
  for (const ahead of [1020, 5100]) record(attachments, one, ahead);
  t.true(attachments.bytes > bytes + 4080 * 8);
  attachments.remove(one);
  t.true(attachments.bytes < bytes);
});

test('a client session with at most one stored request result uses less than 200 bytes', (t) => {
  const arena = new Arena();
  const attachments = new Attachments(arena);
  const sessions = 1000;
  for (let session = 0; session < sessions; session += 1) add(attachments, `${session}`, 9, session);
  t.true(attachments.bytes < 160 * sessions, `${attachments.bytes}`);
  for (let session = 0; session < sessions; session += 1) record(attachments, session, 0);
  t.true(attachments.bytes < 200 * sessions, `${attachments.bytes}`);
  for (let session = 0; session < sessions; session += 1) attachments.remove(session);
  t.is(arena.usedBytes, 0);
});

test('discard() frees the memory of all registered client sessions', (t) => {
  const arena = new Arena();
  const attachments = new Attachments(arena);
  for (const sequence of [0, 100, 4000]) record(attachments, add(attachments, `${sequence}`, 9, sequence), sequence);
  t.true(arena.usedBytes > 0);
  attachments.discard();
  t.is(arena.usedBytes, 0);
});

test('session lookups agree with a Map after random registrations and removals', async (t) => {
  const revision = fc.record({ epoch: fc.integer({ min: 1, max: 3 }), operation: fc.integer({ min: 1, max: 12 }) });
  const run = fc.property(fc.array(revision, { maxLength: 80 }), (revisions) => {
    const arena = new Arena();
    const attachments = new Attachments(arena);
    const model = new Map<string, number>();
    const free: number[] = [];
    for (const { epoch, operation } of revisions) {
      const session = `${epoch}.${operation}`;
      const known = model.get(session);
      if (known === undefined) {
        const slot = free.pop() ?? model.size;
        t.is(add(attachments, session, epoch, operation), slot);
        model.set(session, slot);
      } else {
        attachments.remove(known);
        free.push(known);
        model.delete(session);
      }
      for (const [name, slot] of model) {
        const [e, o] = name.split('.').map(Number) as [number, number];
        t.is(attachments.find(e, o), slot);
        t.is(attachments.findSession(idOf(name), 0), slot);
        t.is(attachments.name(slot), `host:${name}`);
      }
      t.is(attachments.find(epoch, operation), model.get(session) ?? -1);
      t.deepEqual(
        [...attachments].map(({ slot }) => slot),
        [...model.values()].sort((one, other) => one - other),
      );
      t.deepEqual(attachments.freeSlots, free);
    }
    for (const slot of model.values()) attachments.remove(slot);
    t.is(arena.usedBytes, 0);
  });
  await fc.assert(run);
});
