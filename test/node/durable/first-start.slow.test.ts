// The first start of a cluster in `through` mode.
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { SimDatabase } from '../../../src/testing/store/sim-database.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario, THROUGH } from '../support/stored-cluster.ts';

/** Returns a cluster with empty stores whose nodes have not been started. */
function unstarted(c: StoredCluster): StoredCluster {
  c.kill();
  const fresh = c.another();
  const shared = new SimDatabase();
  for (const { store } of fresh.seats) Object.assign(store, { shared, local: new SimDatabase() });
  return fresh;
}

function readyNodes({ seats }: StoredCluster): number {
  return seats.filter(({ node }) => node?.isServing).length;
}

for (const nodes of [1, 3]) {
  scenario(
    `S25: a new ${nodes}-node cluster delays requests until a slow store has opened`,
    { stores: THROUGH, nodes },
    async (t, c) => {
      const fresh = unstarted(c);
      const resume = fresh.suffer('stalled', fresh.seats.slice(0, 1));
      fresh.boot();
      await fresh.sleep(3000);
      const acknowledged: string[] = [];
      const requests = [
        fresh.client.put('a', '1').then(() => acknowledged.push('put')),
        fresh.client.get('b').then(() => acknowledged.push('get')),
      ];
      await fresh.sleep(10_000);
      t.deepEqual([fresh.map.store, acknowledged, readyNodes(fresh)], [undefined, [], 0]);
      for (const seat of fresh.seats) t.notRegex(String(fresh.facts(seat).failure), /no --store/);
      resume();
      await Promise.all(requests);
      t.deepEqual(fresh.storedKeys(), ['a']);
      await fresh.served();
      t.deepEqual([...fresh.logged('store is not in use'), ...fresh.logged('store fails')], []);
    },
  );
}

scenario(
  'S25: a new cluster reports that persistence is inactive if one of its nodes was started without --store',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const fresh = unstarted(c);
    const [first, second] = fresh.seats as [Seat, Seat];
    first.store.choice = null;
    fresh.boot();
    t.regex(String((await fresh.untilLogged('store is not in use')).why), /the cluster has not activated a store yet/);
    t.regex(String(second.node?.obstacles()[0]), /store is not active yet/);
  },
);

for (const index of [0, 1, 2]) {
  scenario(
    `S25: a new cluster acknowledges no write while node ${index} is the only one that runs without --store`,
    { stores: THROUGH },
    async (t, c) => {
      const fresh = unstarted(c);
      const odd = fresh.seats[index] as Seat;
      const { choice } = odd.store;
      odd.store.choice = null;
      fresh.boot();
      await fresh.sleep(8000);
      const put = fresh.client.put('a', '1');
      t.true(await fresh.waits(put));
      t.is(readyNodes(fresh), 0);
      t.regex(String(odd.node?.obstacles()[0]), /was started with another --store than this node/);
      await fresh.roll(choice, [odd]);
      await put;
      t.deepEqual(fresh.storedKeys(), ['a']);
    },
  );
}

scenario(
  'S25: when only one node of a new cluster was started with --store, the cluster accepts writes after that node restarts without --store',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const fresh = unstarted(c);
    const [odd, ...others] = fresh.seats as [Seat, Seat, Seat];
    for (const { store } of others) store.choice = null;
    fresh.boot();
    await fresh.sleep(8000);
    t.is(readyNodes(fresh), 0);
    await fresh.roll(null, [odd]);
    await t.notThrowsAsync(fresh.client.put('a', '1'));
  },
);
