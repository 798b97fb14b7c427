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
