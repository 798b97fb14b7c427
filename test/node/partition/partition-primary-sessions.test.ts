/** Sessions at a partition's primary: leases (L3), and what a session's end does (L5). */
import test from 'ava';
import { grantorWaitMs } from '../../../src/base/clock-drift.ts';
import { RenewalReplies } from '../../../src/node/partition/renewal-replies.ts';
import { keepAlive } from '../../../src/node/requests/session-requests.ts';
import { keep } from '../../helpers/bodies.ts';
import { Caller } from '../support/caller.ts';
import { PARTITION, PartitionWorld } from '../support/partition.ts';
import { sessions, TestSession } from '../support/session.ts';

const LEASE_MS = 10_000;
/** The primary waits this long after the last renewal. */
const END_MS: number = grantorWaitMs(LEASE_MS);

test('L3: a session expires exactly when its lease plus the clock-drift margin has passed', (t) => {
  const world = new PartitionWorld();
  new TestSession(world);
  const { attachments } = world.primary.state;
  for (let passed = 100; passed < END_MS; passed += 100) {
    world.pass(100);
    t.is(attachments.size, 1);
  }
  world.nowMs = 5000 + END_MS;
  world.pass(0);
  t.is(attachments.size, 1);
  world.pass(1);
  t.is(attachments.size, 0);
});

test('L3: a renewal restarts the session lease from the time it is received', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  world.pass(LEASE_MS);
  t.true(world.primary.sessions.renew(session.id));
  world.pass(END_MS);
  t.is(world.primary.state.attachments.size, 1);
  world.pass(1);
  t.is(world.primary.state.attachments.size, 0);
  t.false(world.primary.sessions.renew(session.id));
});

test('L3: a session with a short lease expires on time even if an older session has a long lease', (t) => {
  const world = new PartitionWorld();
  new TestSession(world, 'a');
  world.pass(10);
  new TestSession(world, 'b', 100);
  for (let passed = 0; passed <= 151; passed += 50) world.pass(50);
  t.deepEqual(
    [...world.primary.state.attachments].map(({ leaseMs }) => leaseMs),
    [LEASE_MS],
  );
});

test('L3: registering a session with a partition again renews its lease', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  world.pass(LEASE_MS);
  session.attach();
  world.pass(END_MS);
  t.is(world.primary.state.attachments.size, 1);
});

test('L3: when a session registers with a partition again just before its lease ends, it does not expire while that registration waits to commit', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.lock('l', 0);
  world.settle();
  world.silent.add(0);
  world.pass(LEASE_MS);
  session.attach();
  world.pass(END_MS - LEASE_MS + 1);
  world.silent.clear();
  world.settle();
  t.regex(session.read().join(), /DONE applied 9.2/);
  t.is(world.primary.state.locks.size, 1, 'its lease counts from when it has sent this');
  world.pass(LEASE_MS);
  world.settle();
  t.is(world.primary.state.locks.size, 1);
  world.pass(END_MS - LEASE_MS + 1);
  world.settle();
  t.is(world.primary.state.locks.size, 0);
});

test('L3: registering a session again can lengthen its lease but never shorten it', (t) => {
  const world = new PartitionWorld();
  for (const leaseMs of [200, LEASE_MS, 300]) new TestSession(world, 'a', leaseMs);
  t.deepEqual(
    [...world.primary.state.attachments].map(({ leaseMs }) => leaseMs),
    [LEASE_MS],
  );
  world.pass(LEASE_MS);
  t.is(world.primary.state.attachments.size, 1);
  world.pass(END_MS - LEASE_MS + 1);
  t.is(world.primary.state.attachments.size, 0);
});

test('L3: a session cannot renew or write once its expiry is logged, even before the commit', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  world.pass(END_MS + 1);
  t.is(world.primary.state.attachments.size, 1);
  t.false(world.primary.sessions.renew(session.id));
  t.deepEqual(session.put('k', 'v'), ['2 FAIL KV_NO_SESSION']);
  const { next } = world.primary.log;
  world.pass(1000);
  t.is(world.primary.log.next, next);
  world.settle();
  t.is(world.primary.state.attachments.size, 0);
});

test('L3: session expiry is postponed until the partition has a quorum again', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  world.freeze();
  world.pass(END_MS);
  t.true(world.primary.sessions.renew(anna.id));
  world.pass(1000);
  world.settle();
  t.is(world.primary.state.attachments.size, 2);
  world.thaw();
  world.pass(1);
  world.settle();
  t.deepEqual(
    [...world.primary.state.attachments].map(({ session }) => session),
    [anna.hex],
  );
});

test('L3, R12: session leases do not count down while the primary has no read lease', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  new TestSession(world);
  world.pass(3000);
  world.lease(1, world.nowMs);
  world.pass(END_MS);
  world.leases.delete(1);
  world.leasedFromMs = world.nowMs;
  world.pass(END_MS - 3000);
  world.settle();
  t.is(world.primary.state.attachments.size, 1);
  world.pass(1);
  world.settle();
  t.is(world.primary.state.attachments.size, 0, 'what was counted before counts still');
});

test('L3: a session that is not renewed still expires even if the primary repeatedly loses its read lease', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  new TestSession(world);
  let servedMs = 0;
  for (; world.primary.state.attachments.size > 0; servedMs += 470) {
    world.pass(470);
    world.lease(1, world.nowMs);
    world.pass(330);
    world.leases.delete(1);
    world.leasedFromMs = world.nowMs;
    world.settle();
  }
  t.true(servedMs >= END_MS);
  t.true(servedMs <= END_MS + 2 * 470);
});

const PARTITION_HEX = PARTITION.toString(16).padStart(4, '0');
const RENEWED = `KEPT 0001${PARTITION_HEX}0000`;
const NOT_SERVED = `KEPT 00000001${PARTITION_HEX}`;

/** A session whose renewals go through the request handler. `confirm` completes a round of confirmations. */
function renewing() {
  const world = new PartitionWorld({ backups: 1 });
  const body = keep(new TestSession(world).id, [PARTITION]);
  const primaries = Array.from({ length: PARTITION + 1 }, (_, id) => (id === PARTITION ? world.primary : null));
  const node = { primaries, members: { anyPeerOf: () => ({ state: 'up' }) } as never, stopping: false };
  const rounds = { started: 0, confirmedSince: (_: unknown, before: number): boolean => rounds.started > before };
  const renewals = new RenewalReplies(world as never, rounds);
  const caller = new Caller();
  const replies = () => {
    renewals.sendDue();
    return caller.takeFrames().map((frame) => `${frame.opcode} ${Buffer.from(frame.body).toString('hex')}`);
  };
  const renew = () => {
    keepAlive(node, renewals, caller, 1, body, 0, body.length);
    return replies();
  };
  return { world, renewals, renew, replies, confirm: () => rounds.started++ };
}

test('L3, R12: a primary that has lost contact with a backup rejects renewals', (t) => {
  const { world, renew } = renewing();
  t.deepEqual(renew(), [RENEWED]);
  world.lease(1, 0);
  t.deepEqual(renew(), [NOT_SERVED]);
});

test('L3, R10: without a read lease, a renewal waits for a confirmation that started after it', (t) => {
  const { world, renewals, renew, replies, confirm } = renewing();
  world.lease(1, 0);
  world.contactUntilMs = Number.POSITIVE_INFINITY;
  confirm();
  t.deepEqual(renew(), []);
  confirm();
  t.deepEqual(replies(), [RENEWED]);
  t.is(renewals.size, 0);
});

for (const [event, cause] of Object.entries({
  'the epoch ends': (world: PartitionWorld) => world.primary.end(),
  'the contact is lost': (world: PartitionWorld) => Object.assign(world, { contactUntilMs: 0 }),
  'its lease has passed': (world: PartitionWorld) => Object.assign(world, { nowMs: world.nowMs + LEASE_MS }),
}))
  test(`L3, R10: an unconfirmed renewal is not served if ${event}`, (t) => {
    const { world, renew, replies } = renewing();
    world.lease(1, 0);
    world.contactUntilMs = Number.POSITIVE_INFINITY;
    t.deepEqual(renew(), []);
    cause(world);
    t.deepEqual(replies(), [NOT_SERVED]);
  });

test('L3: a session expires while the backups reply too late for a read lease', (t) => {
  const { world } = renewing();
  world.lease(1, 0);
  world.contactUntilMs = Number.POSITIVE_INFINITY;
  world.pass(END_MS + 200);
  world.settle();
  t.is(world.primary.state.attachments.size, 0);
});

test('L3: renewing an unknown session fails', (t) => {
  const world = new PartitionWorld();
  t.false(world.primary.sessions.renew(new Uint8Array(16)));
});

test('L3: a pause of the node does not expire sessions', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  world.pass(LEASE_MS);
  world.nowMs += 60_000;
  world.pass(0);
  t.is(world.primary.state.attachments.size, 1);
  t.true(world.primary.sessions.renew(session.id), 'what it sent meanwhile is read now');
  world.pass(END_MS);
  t.is(world.primary.state.attachments.size, 1);
  world.pass(1);
  t.is(world.primary.state.attachments.size, 0);
});

test('L5: when a session ends, its locks go to the next waiters and its queued requests fail', (t) => {
  const world = new PartitionWorld();
  const [anna, bert, carl] = sessions(world, 'a', 'b', 'c') as [TestSession, TestSession, TestSession];
  anna.lock('one', 0);
  anna.lock('two', 0);
  anna.lock('three', 0);
  bert.lock('held', 0);
  anna.lock('held', 5000);
  bert.lock('one', 5000);
  carl.lock('one', 5000);
  carl.lock('two', 5000);
  for (const session of [anna, bert, carl]) session.read();
  t.true(world.primary.sessions.leave(anna.id));
  t.deepEqual(anna.read(), ['5 FAIL KV_NO_SESSION']);
  t.deepEqual(bert.read(), ['3 LKDK 9.13']);
  t.deepEqual(carl.read(), ['3 LKDK 9.13']);
  const { locks } = world.primary.state;
  t.deepEqual([locks.size, locks.waiting], [3, 1]);
});

test('L5: a session that ends while queued for a lock that it already holds does not get the lock again', (t) => {
  const world = new PartitionWorld();
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  anna.lock('l', 0);
  anna.lock('l', 5000);
  bert.lock('l', 5000);
  world.primary.sessions.leave(anna.id);
  t.deepEqual(anna.read(), ['3 FAIL KV_NO_SESSION']);
  t.deepEqual(bert.read(), ['2 LKDK 9.7']);
});

test('L5: a write that was logged before its session ended is applied', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  anna.put('k', 'one');
  anna.lock('l', 0);
  world.primary.sessions.leave(anna.id);
  world.settle();
  t.deepEqual(anna.read(), ['2 DONE applied 9.4', '3 LKDK 9.5']);
  t.deepEqual(bert.get('k'), ["2 GOTK 'one' 9.4"]);
  t.is(world.primary.state.locks.size, 0);
});

test('closing a session is acknowledged immediately and is idempotent', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  t.true(world.primary.sessions.leave(session.id));
  const { next } = world.primary.log;
  t.true(world.primary.sessions.leave(session.id));
  t.is(world.primary.log.next, next);
  world.settle();
  t.true(world.primary.sessions.leave(session.id));
});

test('R7: a session can be renewed but not closed while too few replicas are in sync', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  world.freeze();
  t.false(world.primary.sessions.leave(session.id));
  t.true(world.primary.sessions.renew(session.id));
});

test('a session can write again if it is reopened before its close has committed', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  world.primary.sessions.leave(session.id);
  session.attach();
  t.is(world.primary.state.attachments.size, 1);
  t.deepEqual(session.put('k', 'v'), []);
});

test('a partition records the client name and the lease of each session', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  const [shown] = world.primary.state.attachments;
  t.is(shown?.name, `host:${session.hex}`);
  t.is(shown?.leaseMs, LEASE_MS);
});
