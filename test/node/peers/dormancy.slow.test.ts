/** Dormant links (H32) in large, idle simulated clusters. */
import { memberAt } from '../../../src/cluster/electorate.ts';
import type { Connection } from '../../../src/node/connection/connection.ts';
import type { Node } from '../../../src/node/node.ts';
import type { Peer } from '../../../src/node/peers/peer.ts';
import { GETK } from '../../../src/protocol/opcode.ts';
import { freeze, hostPairsOf, impair } from '../../../src/testing/cluster/lasting-faults.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { commanderOf } from '../../../tools/simulate/scenario/wholeness.ts';
import { Caller } from '../support/caller.ts';
import { StoredCluster, scenario } from '../support/stored-cluster.ts';

const LARGE = { nodes: 12, partitions: 8 };
const EXACT = { ...LARGE, hasExactClocks: true };
const WARM_UP_MS = 4000;

const peersOf = ({ node }: Seat) => node?.context.peers ?? [];
const suspectsOf = ({ map }: StoredCluster) =>
  map.members.flatMap((member) => (member && (member.health !== 'up' || member.aside) ? member.address : []));

/** Returns the two ends of a dormant link, and the first one's view of the second. */
async function dormantLink(cluster: StoredCluster): Promise<[Seat, Seat, Peer]> {
  await cluster.sleep(WARM_UP_MS);
  const one = cluster.seats.findLast((seat) => peersOf(seat).some(({ isDormant }) => isDormant)) as Seat;
  const peer = peersOf(one).find(({ isDormant }) => isDormant) as Peer;
  return [one, cluster.seats.find(({ address }) => address === peer.name) as Seat, peer];
}

/** Waits until just after a heartbeat of the commander. Returns the commander and the members that do not vote. */
async function afterHeartbeat(cluster: StoredCluster): Promise<[Seat, Seat[]]> {
  await cluster.sleep(WARM_UP_MS);
  const commander = commanderOf(cluster.sim) as Seat;
  const voters = commander.node?.controlStatus().voters ?? [];
  const learners = cluster.seats.filter(({ address }) => !voters.includes(address));
  const { control } = ((learners[0] as Seat).node as Node).context;
  const { commanderHeardMs } = control;
  while (control.commanderHeardMs === commanderHeardMs) await cluster.sleep(1);
  return [commander, learners];
}

async function countIdleWrites(cluster: StoredCluster) {
  await cluster.sleep(WARM_UP_MS);
  let count = 0;
  for (const end of cluster.sim.network.ends) {
    const write = end.write.bind(end);
    end.write = (...args) => {
      count += 1;
      return write(...args);
    };
  }
  await cluster.sleep(2000);
  return count;
}

scenario('idle socket writes grow linearly from 12 to 24 nodes', { ...LARGE, isObserved: false }, async (t, small) => {
  const few = await countIdleWrites(small);
  small.kill();
  const large = new StoredCluster(small.sim.world, { ...small.sim.settings, nodes: 24 });
  await large.start();
  const many = await countIdleWrites(large);
  t.true(many > few && many <= 2.3 * few, `${few} and ${many} writes`);
});

scenario('links that wake in turn report no faults and leave the nodes idle', LARGE, async (t, cluster) => {
  const [, , peer] = await dormantLink(cluster);
  const { wokeAtMs } = peer;
  await cluster.sleep(8000);
  t.true(peer.wokeAtMs > wokeAtMs);
  t.deepEqual([...cluster.logged('peer silent'), ...cluster.logged('replacing silent')], []);
  for (const { node } of cluster.seats) {
    t.true(node?.context.idle.isIdle);
    t.deepEqual(node?.dataPlane.leases.health.of(node.context.members.self)?.links, []);
  }
});

scenario('a new commander immediately marks down a member that failed with its predecessor', LARGE, async (t, c) => {
  await c.sleep(WARM_UP_MS);
  const commander = commanderOf(c.sim) as Seat;
  const voters = commander.node?.controlStatus().voters ?? [];
  const failed = c.seats.filter((seat) => seat === commander || !voters.includes(seat.address));
  for (const { process } of failed) process?.pause();
  await c.until(() => suspectsOf(c).includes(commander.address));
  await c.sleep(100);
  t.deepEqual(suspectsOf(c).sort(), failed.map(({ address }) => address).sort());
});

// With seed 5, the election ends during the pause.
for (const [seed, afterMs, pauseMs] of [
  [5, 190, 440],
  [1, 260, 470],
] as const)
  scenario(`members that pause ${afterMs} ms after the commander fails stay up`, { ...LARGE, seed }, async (t, c) => {
    const [commander, learners] = await afterHeartbeat(c);
    commander.process?.pause();
    await c.sleep(afterMs);
    for (const { process } of learners) process?.pause();
    await c.sleep(pauseMs);
    for (const { process } of learners) process?.resume(true);
    await c.sleep(1000);
    t.deepEqual(new Set(c.logged('member down').map(({ address }) => address)), new Set([commander.address]));
  });

for (const afterMs of [120, 450])
  scenario(`a transfer ${afterMs} ms after members have failed does not restart their timeout`, EXACT, async (t, c) => {
    const [commander, learners] = await afterHeartbeat(c);
    for (const { process } of learners) process?.pause();
    await c.sleep(afterMs);
    commander.node?.context.control.transferLeadership();
    await c.sleep(720 - afterMs);
    t.not(commanderOf(c.sim) ?? commander, commander);
    t.deepEqual(suspectsOf(c).sort(), learners.map(({ address }) => address).sort());
  });

scenario('a new commander does not mark down members that only one neighbor reports as silent', EXACT, async (t, c) => {
  const [commander, [reporter, ...others]] = await afterHeartbeat(c);
  for (const { host } of others) c.sim.network.cut(host, (reporter as Seat).host);
  await c.sleep(500);
  commander.node?.context.control.transferLeadership();
  await c.sleep(400);
  t.deepEqual(c.logged('member down'), []);
});

scenario('a member that freezes every second is set aside after its third freeze', EXACT, async (t, c) => {
  const sick = (await afterHeartbeat(c))[1][0] as Seat;
  freeze(c.sim.world, sick, 300, 1000);
  await c.sleep(2600);
  t.deepEqual(suspectsOf(c), [sick.address]);
});

scenario('a commander that stops does not delay the detection of members that have failed', LARGE, async (t, c) => {
  await c.sleep(WARM_UP_MS);
  const commander = commanderOf(c.sim) as Seat;
  const voters = commander.node?.controlStatus().voters ?? [];
  const partners = c.map.partitions.flatMap(({ isr }) =>
    isr.some((slot) => c.map.members[slot]?.address === commander.address) ? isr : [],
  );
  const failed = c.seats.filter(
    ({ address, node }) => !voters.includes(address) && !partners.includes(node?.context.members.self as number),
  );
  for (const { process } of failed) process?.pause();
  await c.sleep(350);
  c.sim.stopNode(commander);
  await c.sleep(450);
  t.deepEqual(new Set(failed.map(({ address }) => memberAt(c.map, address)?.health)), new Set(['down']));
  t.not(commanderOf(c.sim) ?? commander, commander);
});

scenario('a new commander marks no healthy member as down on slow links', LARGE, async (t, cluster) => {
  await cluster.sleep(WARM_UP_MS);
  impair(cluster.sim.network, hostPairsOf(cluster.sim), { roundTripMs: 300 });
  await cluster.sleep(6000);
  const commander = commanderOf(cluster.sim) as Seat;
  commander.process?.pause();
  await cluster.sleep(4000);
  t.deepEqual(new Set(cluster.logged('member down').map(({ address }) => address)), new Set([commander.address]));
});

scenario('a peer on a dormant link counts as silent as soon as it is marked down', LARGE, async (t, cluster) => {
  const [, other, peer] = await dormantLink(cluster);
  other.process?.pause();
  await cluster.sleep(450);
  peer.isInUse = true;
  await cluster.until(() => memberAt(cluster.map, other.address)?.health === 'down');
  await cluster.sleep(200);
  t.is(peer.state, 'silent');
  other.process?.resume(true);
  await cluster.until(() => peer.isDormant);
  t.is(peer.state, 'up');
});

scenario('a one-way fault of a dormant link is detected within a timeout of its use', LARGE, async (t, cluster) => {
  const [one, other, peer] = await dormantLink(cluster);
  cluster.sim.network.cut(other.host, one.host);
  peer.isInUse = true;
  await cluster.sleep(850);
  t.is(peer.state, 'silent');
  t.deepEqual(suspectsOf(cluster), []);
});

scenario('a link stays awake between forwarded requests', { ...LARGE, partitions: 1 }, async (t, cluster) => {
  const linkOf = (seat: Seat) => peersOf(seat).find(({ name }) => name === cluster.primary.address);
  const commander = commanderOf(cluster.sim);
  if (commander === cluster.primary) commander.node?.context.control.transferLeadership();
  await cluster.sleep(WARM_UP_MS);
  const seat = cluster.seats.find((one) => linkOf(one)?.isDormant) as Seat;
  await cluster.sim.addClient({}, 0, [seat.address]).client.get('k');
  const { connections } = seat.node as Node;
  const connection = connections.of(connections.list().find(({ role }) => role === 'client')?.id ?? 0) as Connection;
  connection.routes = false;
  const { frames } = new Caller();
  frames.write(GETK, 0xffff, Uint8Array.of(0, 0, 4, 0, 0, 0, 1, 107));
  connection.received(frames.buffer.slice(0, frames.length));
  t.is(connection.forwards, 1);
  for (let step = 0; step < 10; step += 1) {
    await cluster.sleep(200);
    t.false(linkOf(seat)?.isDormant);
  }
});

scenario('dormant connections that a firewall has forgotten are replaced', LARGE, async (t, cluster) => {
  const [one, other, peer] = await dormantLink(cluster);
  const { control, bulk } = peer;
  cluster.sim.network.forget(one.host, other.host);
  await cluster.until(() => peer.isDormant && peer.control !== control && peer.bulk !== bulk);
  t.deepEqual(cluster.logged('member down'), []);
});

scenario('a late primary of a large idle cluster is set aside', LARGE, async (t, cluster) => {
  await cluster.sleep(WARM_UP_MS);
  const sick = cluster.primary;
  impair(cluster.sim.network, hostPairsOf(cluster.sim, sick.host), { roundTripMs: 100 });
  await cluster.sleep(3000);
  t.deepEqual(suspectsOf(cluster), [sick.address]);
});
