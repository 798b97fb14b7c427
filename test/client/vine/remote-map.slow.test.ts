/** `kv.vine` in a simulated cluster whose nodes fail, freeze and lag. */
import { DELETIONS_RETAINED } from '../../../src/gossip/node/change-feed.ts';
import { gossiping } from '../../gossip/node/support/gossiping-cluster.ts';

gossiping(
  'calls to the gossip-replicated key-value map take effect in order, and keys() lists all keys even if that needs several pages',
  {},
  async (t, { client: { vine } }) => {
    const keys = Array.from({ length: 600 }, (_, index) => `k${index}`).sort();
    for (const key of keys) vine.set(key, 0).set(key, key);
    t.is(await vine.set('gone', 1).delete('gone').get('gone'), undefined);
    t.is(await vine.get('k599'), 'k599');
    t.deepEqual(await vine.keys(), keys);
  },
);

gossiping(
  'a node that is cut off from the others still serves reads and writes of the gossip-replicated map, except for writes that require a quorum',
  {},
  async (t, cluster, gossip) => {
    const { vine } = cluster.client;
    const [own, other] = await gossip.seatsOf(cluster.client);
    gossip.muted.add(own.host);
    const heal = cluster.cutOff(own);
    await cluster.sleep(30_000);
    t.is(await vine.set('k', 1).on('data', 'k'), 1);
    await t.throwsAsync(vine.set('k', 2, { n: 3, w: 2 }), { code: 'KV_NO_QUORUM' });
    t.is(gossip.get(other, 'k'), undefined);
    gossip.muted.clear();
    heal();
    await cluster.until(() => gossip.get(other, 'k') === 1);
  },
);

gossiping(
  'V19: a gossip map listener receives no outdated values after it fails over to a lagging node',
  {},
  async (t, cluster, gossip) => {
    const { vine } = cluster.client;
    const [own, other] = await gossip.seatsOf(cluster.client);
    const heard: string[] = [];
    vine
      .on('data', (key, value) => heard.push(`${key}=${value}`))
      .set('a', 1)
      .set('b', 1);
    await cluster.sleep(1000);
    gossip.muted.add(own.host);
    vine.set('a', 2).delete('b').set('c', 1);
    await cluster.sleep(1000);
    own.process?.pause();
    await cluster.sleep(5000);
    gossip.set(other, 'a', 3);
    await cluster.sleep(500);
    t.deepEqual(heard, ['a=1', 'b=1', 'a=2', 'b=undefined', 'c=1', 'a=3']);
  },
);

gossiping(
  'V19: a gossip map listener is notified of a deletion after failing over to a node that never had the key',
  {},
  async (t, cluster, gossip) => {
    const { client, process } = cluster.sim.addClient();
    const [own, ...others] = await gossip.seatsOf(client);
    const heard: unknown[] = [];
    gossip.muted.add(own.host);
    client.vine.set('k', 1).on('data', 'k', (value) => heard.push(value));
    await cluster.sleep(500);
    cluster.sim.network.cut(own.host, process.host);
    gossip.set(own, 'k');
    await cluster.sleep(5000);
    t.true(others.includes((await gossip.seatsOf(client))[0]));
    t.deepEqual(heard, [1]);
    gossip.muted.clear();
    await cluster.until(() => heard.length > 1);
    t.deepEqual(heard, [1, undefined]);
  },
);

gossiping(
  'V19: a slow gossip map listener is notified of a deletion even after the node has dropped its tombstone',
  { nodes: 1 },
  async (t, cluster, gossip) => {
    const { client, process } = cluster.sim.addClient();
    const { primary } = cluster;
    const heard: string[] = [];
    client.vine.set('old', 0).on('data', (key, value) => heard.push(`${key}=${value}`));
    await cluster.sleep(500);
    process.pause();
    gossip.set(primary, 'old');
    for (let count = 1; count <= DELETIONS_RETAINED; count += 1) {
      for (const key of ['count', `brief${count}`]) gossip.set(primary, key, count);
      gossip.set(primary, `brief${count}`);
    }
    process.resume();
    await cluster.sleep(2000);
    t.deepEqual(heard, ['old=0', `count=${DELETIONS_RETAINED}`, 'old=undefined']);
  },
);

gossiping(
  'a gossip map write that a frozen node processes late does not overwrite later writes',
  {},
  async (t, cluster, gossip) => {
    const { vine } = cluster.client;
    const [own] = await gossip.seatsOf(cluster.client);
    own.process?.pause();
    const inDoubt = t.throwsAsync(vine.set('q', 1, { n: 3, w: 2 }), { code: 'KV_AMBIGUOUS' });
    t.is(await vine.set('k', 1).get('k'), 1);
    vine.set('k', 2);
    await cluster.sleep(2000);
    own.process?.resume();
    await cluster.sleep(5000);
    for (const seat of cluster.seats) t.is(gossip.get(seat, 'k'), 2);
    await inDoubt;
  },
);

gossiping(
  'while all nodes are down, gossip map calls fail and listeners wait for recovery',
  {},
  async (t, cluster, gossip) => {
    const { vine } = cluster.client;
    const value = vine.once('data', 'k');
    await vine.ready();
    cluster.kill();
    await cluster.sleep(100);
    const error = new Promise((resolve) => vine.on('error', resolve).set('k', 1));
    await t.throwsAsync(vine.get('k'), { code: 'KV_UNREACHABLE' });
    t.like(await error, { code: 'KV_UNREACHABLE' });
    cluster.boot();
    for (const seat of cluster.seats) gossip.set(seat, 'k', 2);
    t.is(await value, 2);
  },
);

gossiping(
  'a listener for gossip membership changes is notified when the node that its client uses dies, and again when that node returns',
  {},
  async (t, cluster, gossip) => {
    const [own] = await gossip.seatsOf(cluster.client);
    const heard: string[] = [];
    cluster.client.vine.on('member', ({ name, state }) => heard.push(`${name} ${state}`));
    await cluster.sleep(100);
    cluster.kill([own]);
    await cluster.sleep(15_000);
    cluster.boot();
    await cluster.sleep(5000);
    t.deepEqual(heard, [`${own.address} dead`, `${own.address} alive`]);
  },
);

gossiping(
  'if a read of the gossip-replicated map cannot reach a quorum, it fails after about a minute, even if its timeout is much longer',
  { nodes: 1 },
  async (t, cluster) => {
    const call = cluster.client.vine.get('k', { n: 3, timeoutMs: 86_400_000 });
    await t.throwsAsync(Promise.race([call, cluster.sleep(80_000)]), { code: 'KV_NO_QUORUM' });
  },
);

gossiping(
  'when one client floods a node with quorum reads of the gossip-replicated map, the quorum reads of other clients still complete',
  { nodes: 1 },
  async (t, cluster) => {
    const stuck = Array.from({ length: 2100 }, () =>
      cluster.client.vine.get('k', { n: 3, timeoutMs: 5000 }).catch(({ code }) => code),
    );
    await cluster.sleep(2000);
    t.is(await cluster.sim.addClient({}).client.vine.get('k', { n: 1 }), undefined);
    t.deepEqual([...new Set(await Promise.all(stuck))], ['KV_NO_QUORUM', 'KV_OVERLOADED']);
  },
);

gossiping(
  'V13: a gossip map listener receives new values after leaving a node whose clock was a day ahead',
  {},
  async (t, cluster, gossip) => {
    const { vine } = cluster.client;
    const [own, other] = await gossip.seatsOf(cluster.client);
    gossip.muted.add(own.host);
    own.process?.crash(false);
    own.machine.jump(86_400_000);
    cluster.sim.startNode(own);
    await cluster.sleep(5000);
    gossip.set(own, 'k', 1);
    gossip.muted.clear();
    await cluster.sleep(20_000);
    t.is((await gossip.seatsOf(cluster.client))[0], own);
    const heard: unknown[] = [];
    vine.on('data', 'k', (value) => heard.push(value));
    await cluster.sleep(1000);
    own.process?.pause();
    gossip.set(other, 'k', 2);
    await cluster.sleep(10_000);
    t.deepEqual(heard, [1, 2]);
  },
);

gossiping(
  'gossip map writes that fail in an outage cause one warning if there is no `error` listener',
  {},
  async (t, cluster) => {
    const { client } = cluster;
    const warnings: string[] = [];
    const values: unknown[] = [];
    client.on('warning', ({ code }) => warnings.push(code));
    client.vine.set('k', 1).on('data', 'k', (value) => values.push(value));
    await cluster.sleep(500);
    cluster.kill();
    await cluster.sleep(100);
    client.vine.set('k', 2).delete('other');
    await cluster.sleep(20_000);
    t.deepEqual(warnings, ['KV_UNREACHABLE']);
    cluster.boot();
    client.vine.set('k', 3);
    await cluster.until(() => values.length > 1);
    t.deepEqual(values, [1, 3]);
  },
);

gossiping(
  'with failFast, a read of the gossip-replicated map fails immediately during an outage and succeeds again afterwards',
  {},
  async (t, cluster) => {
    const { client, process } = cluster.sim.addClient({ failFast: true });
    await client.vine.ready();
    cluster.kill();
    await cluster.sleep(3000);
    const calledAtMs = process.clock.monotonicMs();
    await t.throwsAsync(client.vine.get('k'), { code: 'KV_UNREACHABLE' });
    t.is(process.clock.monotonicMs(), calledAtMs);
    cluster.boot();
    await cluster.until(() => client.connected);
    t.is(await client.vine.set('k', 1).get('k'), 1);
  },
);

gossiping(
  "close() sends all pending writes to the gossip-replicated map, even if that takes longer than the client's request timeout",
  {},
  async (t, cluster) => {
    const { client } = cluster.sim.addClient({ timeoutMs: 20 });
    await cluster.sleep(100);
    await client.vine.get('first');
    client.vine.on('error', (error) => t.fail(error.message));
    for (let index = 0; index < 6000; index += 1) client.vine.set('k', index);
    const startMs = cluster.sim.world.nowMs;
    await client.close();
    t.true(cluster.sim.world.nowMs - startMs > 20);
    await cluster.sleep(2000);
    t.is(await cluster.client.vine.get('k'), 5999);
  },
);

gossiping(
  'during an outage, close() stops waiting for pending gossip map writes after the timeout',
  {},
  async (t, cluster) => {
    const { client } = cluster.sim.addClient();
    await client.vine.get('first');
    for (const seat of cluster.seats) cluster.sim.crashNode(seat, true);
    client.vine.on('error', () => undefined).set('k', 1);
    const startMs = cluster.sim.world.nowMs;
    await client.close();
    t.true(cluster.sim.world.nowMs - startMs <= 5000);
  },
);
