// An orderly stop stores every acknowledged write or saves it in a rescue file, and a load reports what it lacks.
import { HELD_BUILD } from '../../../src/testing/cluster/builds.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import {
  BEHIND,
  EVERY_STORE,
  SHARED_BEHIND,
  type StoredCluster,
  scenario,
  THROUGH,
} from '../support/stored-cluster.ts';

const FAILED = 'stopped before everything was stored';
const LOADED = 'partitions loaded from the store';

function rescueFiles(c: StoredCluster): string[] {
  return c.seats.flatMap(({ store }) => [...store.rescueFolder.files.keys()]);
}

/** Writes keys until a write fails, and returns the keys that were acknowledged. */
async function writeUntilStopped(c: StoredCluster, prefix: string): Promise<Record<string, string>> {
  const { client } = c;
  const acknowledged: Record<string, string> = {};
  try {
    for (let index = 0; ; index += 1) {
      await client.put(`k${index % 20}.${prefix}.${index}`, prefix, { timeoutMs: 1000 });
      acknowledged[`k${index % 20}.${prefix}.${index}`] = prefix;
      await c.sleep(index % 3 === 0 ? 20 : 0);
    }
  } catch {
    return acknowledged;
  }
}

async function stopInTurn(c: StoredCluster, seats: readonly Seat[], gapMs: number): Promise<void> {
  await Promise.all(seats.map((seat, index) => c.sleep(index * gapMs).then(() => c.stop([seat]))));
}

/** Starts all nodes and returns what the loads have logged about their loss. */
async function restart(c: StoredCluster): Promise<Record<string, unknown>[]> {
  const before = c.logged(LOADED).length;
  await c.start();
  await c.sleep(500);
  return c.logged(LOADED).slice(before);
}

for (const isOutage of [false, true]) {
  scenario(
    `S30: stopping nodes one by one under load loses no write while the store is ${isOutage ? 'down' : 'healthy'}`,
    { stores: isOutage ? BEHIND : EVERY_STORE, partitions: 4 },
    async (t, c) => {
      for (const [round, gapMs] of [0, 1, 30, 400, 1500].entries()) {
        const mend = isOutage ? c.suffer('down') : null;
        const writing = writeUntilStopped(c, `${round}`);
        await c.sleep(150);
        await stopInTurn(c, [...c.seats.slice(round % 3), ...c.seats.slice(0, round % 3)], gapMs);
        const acknowledged = await writing;
        mend?.();
        for (const line of await restart(c)) t.like(line, { loss: 'none', operationsLostAtLeast: 0 });
        t.like(await c.content(), acknowledged);
        await c.stored();
      }
      t.is(c.logged(FAILED).length > 0, isOutage);
    },
  );
}

scenario(
  'S30: backups that shut down right after the primary crashes persist its last writes',
  { stores: BEHIND },
  async (t, c) => {
    const { backups, primary } = c;
    await c.client.put('a', '1');
    c.kill([primary]);
    await c.stop(backups);
    t.deepEqual(c.storedKeys(backups[0]), ['a']);
    t.deepEqual(c.logged(FAILED), []);
  },
);

scenario(
  'S31: when the other nodes have crashed, a backup that shuts down saves its last write to a file, even without knowing that it was committed',
  { stores: BEHIND },
  async (t, c) => {
    const [survivor, other] = c.backups;
    const { primary } = c;
    await c.client.put('a', '1');
    const revision = await c.client.put('b', '2');
    c.kill([primary, other]);
    await c.sleep(50);
    const kept = survivor.node?.context.replicas[0];
    t.true(kept !== null && kept !== undefined && kept.applied < kept.log.next);
    await c.stop([survivor]);
    t.is(rescueFiles(c).length, 1);
    await c.start();
    t.deepEqual(await c.content(), { a: '1', b: '2' });
    t.like(await c.client.getEntry('b'), { revision });
  },
);

scenario(
  'S30: during a rolling restart under load, each node stops within two seconds and logs no failure to persist its writes',
  { stores: EVERY_STORE, partitions: 4 },
  async (t, c) => {
    const { client } = c;
    let isRolling = true;
    const writing = (async (): Promise<void> => {
      for (let index = 0; isRolling; index += 1) await Promise.all([client.put(`k${index % 50}`, '1'), c.sleep(10)]);
    })();
    for (const seat of [...c.seats, ...c.seats.toReversed()]) {
      const startedMs = c.sim.world.nowMs;
      await c.stop([seat]);
      t.true(c.sim.world.nowMs - startedMs < 2000);
      await c.start([seat]);
    }
    isRolling = false;
    await writing;
    t.deepEqual(c.logged(FAILED), []);
  },
);

scenario('S30: keys that expire continuously do not delay a shutdown', { stores: BEHIND }, async (t, c) => {
  await Promise.all(
    Array.from({ length: 1000 }, (_, index) => c.client.put(`k${index}`, '1', { ttlMs: 100 + 10 * index })),
  );
  await c.sleep(500);
  const startedMs = c.sim.world.nowMs;
  await c.stop();
  t.true(c.sim.world.nowMs - startedMs < 7000);
  t.deepEqual(c.logged(FAILED), []);
});

scenario(
  'S30: in write-through mode, a node that stops during a store outage writes no dump file',
  { stores: THROUGH },
  async (t, c) => {
    await c.client.put('a', '1');
    c.suffer('down');
    await t.throwsAsync(c.client.put('b', '1'), { code: 'KV_AMBIGUOUS' });
    await c.stop();
    t.deepEqual([...c.logged(FAILED), ...rescueFiles(c)], []);
  },
);

scenario(
  'S30: a shutdown loses no write that was still unpersisted when the cluster switched to write-through',
  // Only a cluster of version 9 switches before its store has caught up.
  { store: SHARED_BEHIND, prepare: (c) => Object.assign(c.seats[0] ?? {}, { build: HELD_BUILD }) },
  async (t, c) => {
    await c.client.put('a', '1');
    const mend = c.suffer('full');
    await c.client.put('a', '2');
    await c.roll({ kind: 'shared', mode: 'through' });
    t.is(c.map.store?.mode, 'through');
    for (const { store } of c.seats) store.rescueFolder.files.clear();
    await c.stop();
    mend();
    await c.start();
    t.is(await c.client.get('a'), '2');
  },
);

scenario(
  'S33: after a crash in write-behind mode, the number of lost writes is reported as unknown, not 0',
  { stores: BEHIND },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.stop();
    t.like(await restart(c), [{ loss: 'none', operationsLostAtLeast: 0 }]);
    // The record of the earlier orderly stop is still in the progress files.
    await c.client.put('b', '1');
    c.kill();
    t.like(await restart(c), [{ loss: 'unknown', operationsLostAtLeast: null }]);
  },
);

scenario(
  'S33: a process that stops before it has joined leaves the record of the previous orderly stop intact',
  { stores: BEHIND },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.stop();
    for (const seat of c.seats) {
      c.boot([seat]);
      await c.sleep(2000);
      await c.stop([seat]);
    }
    t.like(await restart(c), [{ loss: 'none', operationsLostAtLeast: 0 }]);
  },
);

scenario(
  'S33: the number of lost writes is reported as unknown if one node stopped cleanly and the rest crashed later',
  { stores: BEHIND },
  async (t, c) => {
    await c.stop([c.backups[0]]);
    await c.client.put('a', '1');
    c.kill();
    t.like(await restart(c), [{ loss: 'unknown', operationsLostAtLeast: null }]);
  },
);

scenario(
  'S33: after a crash in write-through mode, the cluster reports that no write was lost',
  { stores: THROUGH },
  async (t, c) => {
    await c.client.put('a', '1');
    c.kill();
    t.like(await restart(c), [{ loss: 'none', operationsLostAtLeast: 0 }]);
  },
);

scenario(
  'S31: data loss is reported if a stopping node can neither store its writes nor dump them to a file',
  { stores: BEHIND, nodes: 1 },
  async (t, c) => {
    const mend = c.suffer('down');
    c.primary.store.rescueFolder.isFull = true;
    await c.client.put('a', '1');
    await c.stop();
    t.like(c.logged(FAILED), [{ rescueFile: null }]);
    t.regex(String(c.logged(FAILED)[0]?.message), /No rescue file was written: .* is full/);
    mend();
    t.like(await restart(c), [{ loss: 'some' }]);
  },
);
