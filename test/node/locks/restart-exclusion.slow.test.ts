// L15: under random restarts, no client is granted a lock while another one still believes that it holds it.
import { defaultSettings } from '../../../src/node/settings.ts';
import { pick } from '../../../src/testing/cluster/swarm.ts';
import { LOCAL_BEHIND, type Setup, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const ROUNDS = 25;
const KEYS = ['a', 'b'];
const LEASES_MS = [1000, 4000, 12_000];
const clusterMap = { ...defaultSettings, maxLeaseMs: 12_000 };
const SHAPES: Readonly<Record<string, Setup>> = {
  'one node': { nodes: 1, store: LOCAL_BEHIND, clusterMap },
  'three nodes': { store: LOCAL_BEHIND, clusterMap },
  'three nodes without a store': {
    clusterMap: { ...clusterMap, onLoss: 'empty', own: { ...clusterMap.own, onLoss: 'empty' } },
  },
};

/**
 * Clients take locks with random leases. Half of them cannot hear the cluster after their grant, so they believe in their lock for
 * the whole lease, whatever the cluster does.
 */
class Holders {
  grants = 0;
  readonly overlaps: string[] = [];
  isDone = false;
  readonly #cluster: StoredCluster;
  readonly #latest: Map<string, { readonly held: boolean; readonly token: bigint }> = new Map();

  constructor(cluster: StoredCluster) {
    this.#cluster = cluster;
  }

  async work(name: string): Promise<void> {
    const c = this.#cluster;
    const random = c.sim.world.random(name);
    const { client, process } = c.sim.addClient({ timeoutMs: 3000 });
    const setLinks = (to: 'cut' | 'heal'): void => {
      for (const { host } of c.seats) {
        c.sim.network[to](host, process.host);
        c.sim.network[to](process.host, host);
      }
    };
    while (!this.isDone) {
      await c.sleep(random.below(6000));
      const [key, leaseMs] = [pick(random, KEYS), pick(random, LEASES_MS)];
      const lock = await client.lock(key, { leaseMs, waitMs: 2000, fetch: false }).catch(() => null);
      if (lock === null) continue;
      const previous = this.#latest.get(key);
      if (previous?.held || (previous?.token ?? 0n) >= lock.token) this.overlaps.push(`${key} ${lock.token}`);
      this.#latest.set(key, lock);
      this.grants += 1;
      const isDeaf = random.below(2) === 0;
      if (isDeaf) setLinks('cut');
      await c.sleep(isDeaf ? leaseMs : random.below(500));
      setLinks('heal');
      await lock.release().catch(() => undefined);
    }
  }
}

for (const [shape, setup] of Object.entries(SHAPES)) {
  scenario(`L15: locks stay exclusive under random restarts of ${shape}`, { ...setup, partitions: 2 }, async (t, c) => {
    const random = c.sim.world.random('restarts');
    const holders = new Holders(c);
    const workers = ['one', 'two', 'three', 'four'].map((name) => holders.work(name));
    for (let round = 0; round < ROUNDS; round += 1) {
      // Some restarts interrupt the wait for previous holders (up to 14.4 s), and the others follow new grants.
      await c.sleep(random.below(30_000));
      const ends = c.seats.map(({ disk }) => disk.slowDown(pick(random, [0, 0, 100])));
      const gapMs = pick(random, [0, 50, 1500]);
      const first = random.below(c.seats.length);
      for (const seat of [...c.seats.slice(first), ...c.seats.slice(0, first)]) {
        if (random.below(3) === 0) c.kill([seat]);
        else c.sim.stopNode(seat);
        await c.sleep(random.below(gapMs + 1));
      }
      await c.until(() => c.seats.every(({ node }) => node === null));
      for (const end of ends) end();
      await c.start();
    }
    holders.isDone = true;
    await Promise.all(workers);
    t.deepEqual(holders.overlaps, []);
    t.true(holders.grants > ROUNDS, `only ${holders.grants} grants`);
  });
}
