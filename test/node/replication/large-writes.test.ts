/** Large values, which every replica must hold before a log entry refers to them. The links are in memory. */

import test from 'ava';
import type { Connection } from '../../../src/node/connection/connection.ts';
import { WriteKind } from '../../../src/protocol/operations.ts';
import * as bodies from '../../helpers/bodies.ts';
import { Caller } from '../support/caller.ts';
import { Planes } from '../support/planes.ts';
import { TestSession } from '../support/session.ts';

/** A value of more than one chunk. */
const value = new Uint8Array(150_000).fill(7);

/** Starts the write as a node does after receiving the complete value. Returns the caller that gets the reply. */
function putLarge(planes: Planes, { attachment, hex }: TestSession, key: string): Caller {
  const caller = new Caller();
  caller.owner = hex;
  const payload = bodies.uploadReference(0, value.length);
  const body = bodies.write({ attachment, sequence: 1, lowestUnanswered: 1, key, flags: bodies.UPLOADED, payload });
  const { dataPlane, primary } = planes.node(0);
  if (primary === null) throw new Error('it is not primary');
  dataPlane.largeWrites.begin(primary, WriteKind.put, caller as unknown as Connection, 9, body, value);
  return caller;
}

/** Runs enough turns to send all chunks. Each chunk is sent only after the previous one. */
async function settle(planes: Planes): Promise<void> {
  for (let round = 0; round < 20; round += 1) {
    planes.settle();
    await new Promise((resolve) => setImmediate(resolve));
  }
}

test('a large value is written once all replicas have received it', async (t) => {
  const planes = new Planes(3, 2);
  const caller = putLarge(planes, new TestSession(planes), 'k');
  await settle(planes);
  planes.beat();
  t.regex(caller.read().join(), /DONE applied/);
  t.deepEqual(
    planes.nodes.map(({ replica }) => replica?.state.keys.size),
    [1, 1, 1],
  );
});

test('a large write fails if a replica restarts after receiving its value', async (t) => {
  const planes = new Planes(3, 2);
  const session = new TestSession(planes);
  planes.node(2).stopped = true;
  const caller = putLarge(planes, session, 'k');
  await settle(planes);
  t.deepEqual(caller.read(), [], 'one copy is still waited for');
  planes.restart(1);
  planes.link(0, 1);
  planes.node(2).stopped = false;
  await settle(planes);
  t.regex(caller.read().join(), /FAIL KV_NO_QUORUM/);
  t.is(planes.primary.replica.state.keys.size, 0);
});

test('a follower that is removed during a large write discards the uploaded value', async (t) => {
  const planes = new Planes(2, 1);
  const caller = putLarge(planes, new TestSession(planes), 'k');
  planes.change({ isr: [0], target: [0] }, [0]);
  await settle(planes);
  t.regex(caller.read().join(), /DONE applied/);
  const { uploads } = planes.node(1).to(planes.addresses[0] as string);
  t.true(uploads.bytes > 0);
  planes.beat(3);
  t.is(uploads.bytes, 0);
});

test('a large write stops waiting for a paused backup once that backup has left the in-sync set', async (t) => {
  const planes = new Planes(3, 2);
  const session = new TestSession(planes);
  planes.node(2).stopped = true;
  const caller = putLarge(planes, session, 'k');
  await settle(planes);
  planes.change({ isr: [0, 1] });
  planes.beat();
  t.regex(caller.read().join(), /FAIL KV_NO_QUORUM/);
  t.is(planes.node(0).dataPlane.largeWrites.bytes, 0);
});
