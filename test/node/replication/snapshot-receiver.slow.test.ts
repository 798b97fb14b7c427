/** A backup discards its state for a snapshot that does not fit alongside it, but only if that is safe (R21). */

import test from 'ava';
import { FollowerState } from '../../../src/replication/follower.ts';
import { PARTITION } from '../support/partition.ts';
import { Planes } from '../support/planes.ts';
import { TestSession } from '../support/session.ts';
import { recordSliceTimes } from '../support/slices.ts';
import { LOCAL_BEHIND, LOCAL_THROUGH, scenario } from '../support/stored-cluster.ts';

const VALUE = 'x'.repeat(16_000);
const KEYS = 40;

for (const laterWrites of [0, 3])
  test(`R21: a backup that is in sync without knowing it discards nothing for a snapshot ${laterWrites} writes old`, (t) => {
    const planes = new Planes(3, 2);
    const session = new TestSession(planes);
    const { context, replica, dataPlane } = planes.node(2);
    Object.assign(context.memory.limits, { twoStates: 0 });
    planes.change({ isr: [0, 1] });
    const follower = planes.primary.primary.follower(2);
    if (follower === null) return t.fail('slot 2 is not a follower');
    for (let key = 0; key < 10; key += 1) session.put(`key${key}`, VALUE);
    planes.beat();
    planes.holdsBulk = true;
    follower.state = FollowerState.needsSnapshot;
    planes.beat();
    planes.primary.primary.resend(follower);
    context.backups[PARTITION]?.announce(planes.nowMs);
    for (let key = 0; key < laterWrites; key += 1) session.put(`later${key}`, 'v');
    planes.change({ isr: [0, 1, 2] }, [0, 1]);
    const slices = recordSliceTimes({ context, dataPlane });
    planes.holdsBulk = false;
    planes.settle();
    t.is(slices.at(-1), planes.nowMs);
    t.deepEqual([replica?.replacements, replica?.log.next], [0, planes.primary.log.next]);
    t.is(dataPlane.catchUp.bytes, 0);
  });

scenario(
  'R21: if the primary dies after a backup has discarded its state, that backup is not elected and its store is intact',
  { stores: [LOCAL_BEHIND, LOCAL_THROUGH] },
  async (t, c) => {
    const { primary } = c;
    const [backup, other] = c.backups;
    if (backup.node === null) return t.fail('the backup is not running');
    const { context, dataPlane } = backup.node;
    Object.assign(context.memory.limits, { twoStates: 0 });
    // The writes that the backup misses must not fit into the retained log.
    Object.assign(primary.node?.context.memory.limits ?? {}, { buffers: KEYS * VALUE.length });
    await c.client.put('old', 'v');
    await c.stored();
    const reconnect = c.cutOff(backup);
    await c.sleep(4000);
    for (let key = 0; key < KEYS; key += 1) await c.client.put(`key${key}`, VALUE);
    reconnect();
    await c.until(() => context.clusterMap?.partitions[0]?.isr.length === 2);
    while (!context.replicas[0]?.core.isEmpty && dataPlane.catchUp.receiver.installed === 0) await c.sleep(0.2);
    c.kill([primary]);
    await c.sleep(20);
    t.true(context.replicas[0]?.core.isEmpty);
    t.is(dataPlane.staleReads.readable(0), null);
    await c.until(() => {
      if (context.replicas[0]?.core.isEmpty) t.deepEqual(c.storedKeys(backup), ['old']);
      return c.primary !== primary && c.primary !== undefined;
    });
    t.is(c.primary.address, other.address);
    await c.client.put('new', 'v');
    await c.until(() => c.storedKeys(backup).length === KEYS + 2);
    t.is(Object.keys(await c.content()).length, KEYS + 2);
  },
);
