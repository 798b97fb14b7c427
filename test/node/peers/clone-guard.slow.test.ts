/** H37 in the simulator: a clone never replaces an original that it has seen serving, and a move needs no operator. */
import type { UpNode } from '../../../src/client/admin/health.ts';
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import { clusterWarnings } from '../../../src/http/status/cluster-warnings.ts';
import { clusterSummary } from '../../../src/node/admin/cluster-facts.ts';
import { nodeStatus } from '../../../src/node/admin/status.ts';
import type { Node } from '../../../src/node/node.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { commanderOf } from '../../../tools/simulate/scenario/wholeness.ts';
import {
  LOCAL_BEHIND,
  SHARED_BEHIND,
  SHARED_THROUGH,
  type StoredCluster,
  scenario,
} from '../support/stored-cluster.ts';

const SINGLE = { nodes: 1, store: SHARED_THROUGH };

const isMarked = ({ disk }: Seat): boolean => disk.files.has('clone');
const first = (c: StoredCluster): Seat => c.seats[0] as Seat;
const addressesIn = (c: StoredCluster) => commanderOf(c.sim)?.node?.clusterMap?.members.map((one) => one?.address);

function startClone(c: StoredCluster, original: Seat = first(c)): Seat {
  const clone = c.sim.cloneSeat(original);
  c.sim.startNode(clone);
  return clone;
}

/** Writes the heartbeats of a node of another cluster to the shared store. */
async function beatAs(c: StoredCluster, address: string, seconds: number): Promise<void> {
  const incarnation = 'f'.repeat(16);
  for (let beats = 1; beats <= seconds; beats += 1) {
    c.sim.database.nodes.set(incarnation, { incarnation, address, beats });
    await c.sleep(1000);
  }
}

function errorsOf(c: StoredCluster, { host }: Seat): string[] {
  return c.sim.world.trace.lines.filter((line) => new RegExp(` ${host}\\.\\d+\\W+(error|fatal): `).test(line));
}

for (const [name, setup] of [
  ['a member', {}],
  ['a single node with a shared store', SINGLE],
] as const)
  scenario(`a clone of ${name} logs its first error after marking itself, and stays out`, setup, async (t, c) => {
    await c.client.put('k', 'v');
    const clone = startClone(c);
    await c.sleep(9000);
    t.deepEqual([isMarked(clone), errorsOf(c, clone)], [false, []]);
    await c.until(() => errorsOf(c, clone).length > 0);
    t.true(isMarked(clone));
    t.regex(
      errorsOf(c, clone).join(),
      /KV_STATE.* serving at n1:7001 .* stop the original permanently, delete \/n\d\/clone /,
    );
    await c.stop([first(c)]);
    await c.sleep(30_000);
    t.is(clone.node, null);
    await c.start([first(c)]);
    t.deepEqual(addressesIn(c), c.sim.addresses);
    t.is(await c.client.get('k'), 'v');
    t.false(c.seats.some(isMarked));
  });

scenario(
  'a clone takes over once the operator has deleted its mark',
  { ...SINGLE, isObserved: false },
  async (t, c) => {
    await c.client.put('k', 'v');
    const clone = startClone(c);
    await c.until(() => isMarked(clone));
    await c.stop();
    clone.disk.files.delete('clone');
    await c.until(() => clone.node?.isServing === true);
    t.is(await c.sim.addClient({}, 1, [clone.address]).client.get('k'), 'v');
  },
);

scenario('the members report a clone until its machine joins with an empty directory', {}, async (t, c) => {
  const reports = () => c.seats.map(({ node }) => node && nodeStatus(node).clones);
  const clone = startClone(c);
  await c.until(() => isMarked(clone));
  await c.sleep(60_000);
  t.deepEqual(reports(), Array(3).fill([{ address: clone.address, original: 'n1:7001' }]));
  clone.disk.wipe();
  await c.until(() => clone.node?.isServing === true);
  await c.sleep(3000);
  t.deepEqual(reports(), [undefined, undefined, undefined]);
});

scenario('the old machine of a move marks itself when it returns, although its peers dial it', {}, async (t, c) => {
  const old = c.seats[2] as Seat;
  await c.stop([old]);
  const moved = c.sim.moveSeat(old);
  await c.served();
  Object.assign(old, { isRetired: false, isClone: true });
  c.sim.startNode(old);
  await c.sleep(15_000);
  t.deepEqual([isMarked(old), isMarked(moved)], [true, false]);
});

scenario('the status of a clone has no advice about its store or partitions', SINGLE, async (t, c) => {
  const node = startClone(c).node as Node;
  await c.sleep(7000);
  const nodes = [{ ...nodeStatus(node), endpoint: node.address, state: 'up' } as UpNode];
  const summary = clusterSummary(node.clusterMap as ClusterMap, node.controlStatus());
  t.deepEqual(
    clusterWarnings({ summary, nodes, unixMs: 0 }).map(({ code }) => code),
    ['node-cloned'],
  );
});

scenario('a clone with on-loss=empty deletes no rows of its original', SINGLE, async (t, c) => {
  await c.client.admin().changeSettings({ onLoss: 'empty' });
  await c.client.put('k', 'v');
  const clone = startClone(c);
  await c.sleep(20_000);
  t.deepEqual([isMarked(clone), c.storedKeys()], [true, ['k']]);
});

scenario(
  'on-loss=empty restarts the partitions while the store is down',
  { ...SINGLE, store: SHARED_BEHIND },
  async (t, c) => {
    await c.client.admin().changeSettings({ onLoss: 'empty' });
    c.suffer('down');
    c.kill();
    c.boot();
    await c.sleep(3000);
    t.is(c.map.partitions[0]?.lost, null);
  },
);

scenario('a new cluster that waits to adopt the store of a running one is not a clone', SINGLE, async (t, c) => {
  await c.client.put('k', 'v');
  const adopter = c.another();
  first(adopter).store.adopts = c.map.settings.clusterId;
  await c.stop();
  adopter.boot();
  await beatAs(c, 'old:7001', 60);
  t.false(isMarked(first(adopter)));
  await adopter.served();
  t.is(await adopter.client.get('k'), 'v');
});

scenario('a clone that cannot reach its original learns of it from the other members', {}, async (t, c) => {
  const clone = startClone(c);
  c.sim.network.cut(clone.host, first(c).host);
  await c.sleep(15_000);
  t.true(isMarked(clone));
});

scenario('a member that is cut off from the original does not get its clone admitted', {}, async (t, c) => {
  const [original, member] = c.seats.filter((seat) => seat !== commanderOf(c.sim)) as [Seat, Seat];
  c.sim.network.cut(original.host, member.host);
  c.sim.network.cut(member.host, original.host);
  await c.sleep(2000);
  const clone = startClone(c, original);
  await c.sleep(20_000);
  t.deepEqual([addressesIn(c), isMarked(clone)], [c.sim.addresses, true]);
});

scenario('a clone whose original has restarted since the copy marks itself', SINGLE, async (t, c) => {
  const clone = c.sim.cloneSeat(first(c));
  await c.killAndStart();
  c.sim.startNode(clone);
  await c.sleep(5000);
  // The clone's own cluster map now lists its new address.
  c.sim.crashNode(clone, false);
  c.sim.startNode(clone);
  await c.sleep(15_000);
  t.true(isMarked(clone));
});

for (const nodes of [1, 3])
  scenario(
    `a predecessor that takes long to stop does not mark its successor in a cluster of ${nodes}`,
    { nodes, store: SHARED_BEHIND, isObserved: false },
    async (t, c) => {
      const original = first(c);
      const successor = startClone(c);
      await c.sleep(7000);
      // The final flush lasts until its deadline, while the heartbeats continue.
      const { flush } = (original.node as NonNullable<Seat['node']>).dataPlane.durability.orderlyStop;
      flush.wait = () => c.sleep(25_000);
      await c.stop([original]);
      await c.sleep(10_000);
      t.deepEqual([isMarked(successor), successor.node?.isServing], [false, true]);
    },
  );

scenario(
  'a copy of a single node with a store of its own serves as a separate cluster',
  { nodes: 1, store: LOCAL_BEHIND },
  async (t, c) => {
    const clone = startClone(c);
    await c.sleep(30_000);
    t.deepEqual([isMarked(clone), clone.node?.context.control.isMember, first(c).node?.isServing], [false, true, true]);
  },
);

scenario(
  'a node that starts while cut off takes no restarted member for a clone',
  { store: SHARED_BEHIND },
  async (t, c) => {
    const [late, ...others] = c.seats as [Seat, Seat, Seat];
    await c.stop([late]);
    c.kill(others);
    await c.start(others);
    const heal = c.cutOff(late);
    c.boot([late]);
    await c.sleep(30_000);
    heal();
    await c.served();
    t.deepEqual([isMarked(late), c.logged('identity is serving elsewhere')], [false, []]);
  },
);

scenario(
  'a serving node does not mark itself when a copy uses its store',
  { ...SINGLE, isObserved: false },
  async (t, c) => {
    await beatAs(c, 'other:7001', 30);
    t.regex(`${c.facts().failure}`, /other:7001 is using this store/);
    t.deepEqual([isMarked(first(c)), c.logged('identity is serving elsewhere')], [false, []]);
  },
);
