/** R17: the graceful stop of a partition's last in-sync replicas, on simulated clusters. */

import { memberAt } from '../../../src/cluster/electorate.ts';
import { SlowFollowers } from '../../../src/node/replication/slow-followers.ts';
import { freeze } from '../../../src/testing/cluster/lasting-faults.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { type StoredCluster, scenario, WITNESSED_PAIR } from '../support/stored-cluster.ts';

const PAIR = { ...WITNESSED_PAIR, partitions: 4 };
const ZONES = { nodes: 5, witness: 4, zones: ['a', 'a', 'b', 'b', 'c'], partitions: 4 };
const WARNING = 'stopping as the last in-sync replica';
const CONTENT = Object.fromEntries(Array.from({ length: 32 }, (_, index) => [`k${index}`, 'v']));

/** Pauses a node until it has left every in-sync set. */
async function pauseUntilDown(cluster: StoredCluster, seat: Seat): Promise<void> {
  seat.process?.pause();
  await cluster.until(() => memberAt(cluster.map, seat.address)?.health === 'down');
}

/** Stops the nodes and returns the simulated time that it took. */
async function timeStop(cluster: StoredCluster, seats: readonly Seat[]): Promise<number> {
  const fromMs = cluster.sim.world.nowMs;
  await cluster.stop(seats);
  return cluster.sim.world.nowMs - fromMs;
}

for (const [name, setup, stopping] of [
  ['node', PAIR, 1],
  ['zone', ZONES, 2],
] as const) {
  for (const state of ['paused', 'paused and set aside']) {
    scenario(`R17: a stopping ${name} waits for a replica that is ${state}`, setup, async (t, cluster) => {
      const paused = cluster.seats[stopping] as Seat;
      for (const key of Object.keys(CONTENT)) await cluster.client.put(key, 'v');
      if (state !== 'paused') {
        const thaw = freeze(cluster.sim.world, paused, 1000, 2000);
        await cluster.untilLogged('member set aside');
        thaw();
        await cluster.sleep(2000);
      }
      await pauseUntilDown(cluster, paused);
      const stopped = cluster.stop(cluster.seats.slice(0, stopping));
      await cluster.sleep(400);
      paused.process?.resume(true);
      await stopped;
      t.deepEqual(await cluster.content(), CONTENT);
      t.deepEqual(cluster.logged(WARNING), []);
    });
  }
}

scenario('R17: a stopping node hands over to a replica that has a penalty for being slow', PAIR, async (t, cluster) => {
  const { primary, backups } = cluster;
  const { mayReturn } = SlowFollowers.prototype;
  SlowFollowers.prototype.mayReturn = () => false;
  t.teardown(() => void Object.assign(SlowFollowers.prototype, { mayReturn }));
  await pauseUntilDown(cluster, backups[0]);
  await cluster.client.put('k', 'v');
  backups[0].process?.resume(true);
  await cluster.stop([primary]);
  t.is(await cluster.client.get('k'), 'v');
});

for (const fate of ['stopped', 'crashed', 'long been silent']) {
  scenario(`R17: a stopping node warns and does not wait if its backup has ${fate}`, PAIR, async (t, cluster) => {
    const [last, backup] = cluster.seats as [Seat, Seat];
    if (fate === 'stopped') await cluster.stop([backup]);
    else if (fate === 'crashed') cluster.kill([backup]);
    else backup.process?.pause();
    await cluster.sleep(fate === 'long been silent' ? 4000 : 1500);
    cluster.sim.stopNode(last);
    await cluster.sleep(200);
    t.like(cluster.logged(WARNING), [{ partitions: 4, outOfSync: backup.address }]);
  });
}

scenario('R17: a stopping node does not wait for a replica that is stopping too', PAIR, async (t, cluster) => {
  const [backup] = cluster.backups;
  await pauseUntilDown(cluster, backup);
  backup.process?.resume(true);
  t.true((await timeStop(cluster, cluster.seats)) < 1000);
});

scenario('R17: a single node stops without a warning', { nodes: 1 }, async (t, cluster) => {
  await cluster.stop();
  t.deepEqual(cluster.logged(WARNING), []);
});
