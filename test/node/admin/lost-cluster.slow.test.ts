/** A cluster without a store loses every partition when all its nodes restart (R9). */
import { nodeStatus } from '../../../src/node/admin/status.ts';
import { LOCAL_BEHIND, scenario } from '../support/stored-cluster.ts';

const CURE = /run: keyval cluster settings on-loss=empty$/;
const NOTICE = 'cluster has no store';

scenario(
  'after all nodes of an in-memory cluster restart, none is ready until an operator accepts the data loss',
  { partitions: 4 },
  async (t, c) => {
    t.is(c.logged(NOTICE).length, 3);
    t.regex(String(c.logged(NOTICE)[0]?.effect), CURE);
    for (let restarts = 0; restarts < 2; restarts += 1) {
      await c.stop();
      c.boot();
      await c.sleep(15_000);
      for (const { node } of c.seats) {
        t.false(node?.isServing);
        t.regex(String(node && nodeStatus(node).obstacle), CURE);
      }
    }
    t.regex(String(c.logged('partitions lost').at(-1)?.fix), CURE);
    const replays = c.logged('partitions lost').map(({ replayed }) => replayed === true);
    t.deepEqual(replays.slice(0, 3), [false, false, false]);
    // Raft stores its commit index only with other changes, so not every node knows that it has applied the entry before.
    t.true(replays.slice(3).includes(true));
    await c.client.admin().changeSettings({ onLoss: 'empty' });
    await c.served();
    await t.notThrowsAsync(c.client.put('key', 'value'));
    t.is(c.logged(NOTICE).length, 3, 'a restart does not repeat the notice');
  },
);

scenario(
  'a cluster with a durable store logs no warning that restarting all nodes would lose its data',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await c.killAndStart();
    t.deepEqual(c.logged(NOTICE), []);
  },
);

scenario(
  'an in-memory node warns that a full restart loses all data, but not until a second node joins',
  { nodes: 1 },
  async (t, c) => {
    t.deepEqual(c.logged(NOTICE), []);
    await c.start([c.sim.addSeat('')]);
    t.regex(String(c.logged(NOTICE)[0]?.effect), CURE);
  },
);
