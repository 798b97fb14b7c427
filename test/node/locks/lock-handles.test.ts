/** L20: how a primary treats the sessions that HTTP and Redis gateways open for lock handles. */
import test from 'ava';
import { LossCause } from '../../../src/lock/losses.ts';
import { LOCK_OWNER } from '../../../src/protocol/hello-codec.ts';
import { PartitionWorld } from '../support/partition.ts';
import { TestSession } from '../support/session.ts';

const LEASE_MS = 30_000;

function handleSession(world: PartitionWorld): TestSession {
  return new TestSession(world, 'h', LEASE_MS, LOCK_OWNER);
}

test("L20: closing a handle's session releases its lock on every replica without recording a loss", (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const handle = handleSession(world);
  handle.lock('job', 0);
  world.settle();
  t.true(world.primary.sessions.leave(handle.id));
  world.settle();
  for (const state of [world.primary.state, world.backups[0]?.replica.state])
    t.deepEqual([state?.locks.size, state?.attachments.size, state?.losses.added], [0, 0, 0]);
});

test("L20: closing a native client's session still records its lock as lost", (t) => {
  const world = new PartitionWorld();
  const native = new TestSession(world);
  native.lock('job', 0);
  world.settle();
  world.primary.sessions.leave(native.id);
  world.settle();
  t.like([...world.primary.state.losses.from(0)], [{ cause: LossCause.closed }]);
});

/** Returns a partition in which a session with the given owner waits for a lock. `release` frees that lock. */
function queued(owner: Uint8Array = LOCK_OWNER) {
  const world = new PartitionWorld({ backups: 1 });
  const holder = new TestSession(world, 'a', LEASE_MS);
  const waiter = new TestSession(world, 'w', LEASE_MS, owner);
  holder.lock('job', 0);
  waiter.lock('job', 20_000);
  world.settle();
  const release = (): void => void world.primary.sessions.leave(holder.id);
  const isHeldAfter = (ms: number): boolean => {
    world.settle();
    world.pass(ms);
    world.settle();
    return world.primary.state.locks.size > 0;
  };
  return { world, waiter, release, isHeldAfter };
}

for (const fault of ['has disconnected', 'has not returned after a failover']) {
  test(`L21: a lock that is granted to a gateway that ${fault} expires after a short lease`, (t) => {
    const { world, waiter, release, isHeldAfter } = queued();
    if (fault === 'has disconnected') waiter.caller.closed = true;
    else world.elect(1, world.primary.primary.epoch + 1);
    t.true(isHeldAfter(3000));
    release();
    t.true(isHeldAfter(1000));
    t.false(isHeldAfter(500));
  });
}

test('L21: a gateway that reconnects and renews an undelivered grant gets the full lease', (t) => {
  const { world, waiter, release, isHeldAfter } = queued();
  waiter.reconnect();
  release();
  t.true(isHeldAfter(500));
  t.true(world.primary.sessions.renew(waiter.id));
  t.true(isHeldAfter(LEASE_MS));
});

test('L21: a connected gateway and a disconnected native client retain their full lease', (t) => {
  for (const isNative of [false, true]) {
    const { waiter, release, isHeldAfter } = queued(isNative ? new Uint8Array(0) : LOCK_OWNER);
    waiter.caller.closed = isNative;
    release();
    t.true(isHeldAfter(LEASE_MS));
  }
});

test('L21: a new primary does not shorten the lease of a grant that its predecessor may have delivered', (t) => {
  const { world, release, isHeldAfter } = queued();
  release();
  world.send(0);
  world.acknowledge(0);
  world.elect(1, world.primary.primary.epoch + 1);
  t.true(isHeldAfter(LEASE_MS));
});
