import test from 'ava';
import type { SimGossip } from '../../../../tools/simulate/gossip/sim-gossip.ts';
import type { SimMember } from '../../../../tools/simulate/gossip/sim-member.ts';
import { HOUR, MINUTE, scene, sleep, valuesOf } from './scene.ts';

const NO_QUORUM = { code: 'KV_NO_QUORUM' };

function placesOf({ gossip }: SimMember): string[] {
  return gossip.replicasOf('k', 3).map(({ name }) => name);
}

/** Blocks UDP, so that for the next few seconds writes spread only through quorum calls. */
function stopNews(sim: SimGossip): void {
  sim.network.block((_from, _to, protocol) => protocol === 'udp');
}

test('V20: during a network partition, quorum writes succeed only on the side with most replicas', async (t) => {
  const { sim, all, a } = await scene(6);
  const two = all.filter(({ name }) => placesOf(a).slice(1).includes(name));
  const heal = sim.cut(two);
  await sim.run(2 * MINUTE);
  for (const member of all) {
    const call = sim.finish(member.quorumSet('k', two.includes(member) ? 'yes' : 'no', 3, 2));
    await (two.includes(member) ? call : t.throwsAsync(call, NO_QUORUM));
  }
  heal();
  await sim.converge();
  t.deepEqual(valuesOf(all, 'k'), ['yes']);
});

test("V20: after 10 minutes of a network partition, the majority side removes unreachable members from a key's replicas, but the minority side does not", async (t) => {
  const { sim, a, c, d, e } = await scene(5);
  const places = (): number[] => [a, e].map(({ gossip }) => gossip.replicasOf('k', 5).length);
  sim.cut([d, e]);
  await sim.run(MINUTE);
  await sleep(sim, 8 * MINUTE);
  t.deepEqual(places(), [5, 5]);
  await sleep(sim, 2 * MINUTE);
  t.deepEqual(places(), [3, 5]);
  await sim.finish(c.end());
  t.deepEqual(places(), [2, 5]);
});

test('V20: a quorum read finds an existing key even if the key is assigned to a new member that has not received it yet', async (t) => {
  const { sim, a } = await scene(2);
  const keys = Array.from({ length: 20 }, (_, at) => `k${at}`);
  for (let key = 0; key < 30; key += 1) a.gossip.set(`ballast${key}`, new Uint8Array(60_000));
  for (const key of keys) a.set(key, 'v');
  await sim.converge();
  await sim.run(3000);
  const added = sim.start();
  await sim.run(1000, () => a.stateOf(added) === 'alive');
  const key = keys.find((one) => a.gossip.replicasOf(one, 1)[0]?.name === added.name) as string;
  t.is(added.get(key), undefined);
  t.deepEqual(await sim.finish(Promise.all([a.quorumGet(key, 1, 1), added.quorumGet(key, 1, 1)])), ['v', 'v']);
});

for (const isCut of [false, true]) {
  test(`V20: quorum reads on newly joined members ${isCut ? 'fail if the original members are unreachable' : 'return the value that the original members store'}`, async (t) => {
    for (const seed of [1, 2, 3, 4, 5]) {
      const { sim, all, a } = await scene(3, { seed });
      await sim.finish(a.quorumSet('k', 'v', 3, 3));
      if (isCut) sim.cut(all);
      const added = all.map(() => sim.start({ join: [] }));
      sim.names.set(
        'all.test',
        sim.members.map(({ address }) => address),
      );
      for (const { gossip } of added) gossip.join('all.test');
      if (isCut) await sim.run(5000);
      const reads = added.map((member) => member.quorumGet('k', 3, 2).catch(({ code }) => code));
      t.deepEqual(new Set(await sim.finish(Promise.all(reads))), new Set([isCut ? 'KV_NO_QUORUM' : 'v']));
    }
  });
}

test('V21: the later of two quorum writes wins, even if its writer has a slow clock and missed the first write', async (t) => {
  const { sim, a } = await scene(2);
  const behind = sim.start({ clockOffsetMs: -80 });
  await sim.run(3000);
  stopNews(sim);
  sim.cutOneWay([a], [behind]);
  await sim.finish(a.quorumSet('k', 'first', 3, 2));
  t.is(behind.get('k'), undefined);
  await sim.finish(behind.quorumSet('k', 'second', 3, 2));
  t.is(await sim.finish(a.quorumGet('k', 3, 2)), 'second');
});

test('V21: after a quorum read has returned a value, no later quorum read returns an older one', async (t) => {
  const { sim, a, c } = await scene(3);
  await sim.finish(a.quorumSet('k', 'old', 3, 3));
  stopNews(sim);
  a.set('k', 'new');
  t.is(await sim.finish(a.quorumGet('k', 3, 2)), 'new');
  sim.cut([a]);
  t.is(await sim.finish(c.quorumGet('k', 3, 2)), 'new');
});

test('V21: read repair does not restore a deleted key whose tombstone has been dropped', async (t) => {
  const { sim, a, b, c } = await scene(3);
  await sim.finish(a.quorumSet('k', 'doomed', 3, 3));
  const heal = sim.cut([c]);
  await sim.finish(a.quorumSet('k', null, 3, 2));
  await sim.run(1500);
  for (const member of [a, b]) sim.network.reset(member.host, c.host);
  for (const member of [a, b, c]) member.pause(2 * HOUR);
  await sim.run(2 * HOUR + 50);
  heal();
  t.deepEqual([a.gossip.size.bytes, b.gossip.size.bytes, c.get('k')], [0, 0, 'doomed']);
  t.is(await sim.finish(c.quorumGet('k', 3, 2)), undefined);
  t.deepEqual(valuesOf([a, b], 'k'), [undefined]);
});

test('V21: read repair does not restore a deleted key while only some replicas still have the tombstone', async (t) => {
  const { sim, a: forgetful, b: stale } = await scene(2);
  const keeper = sim.start({ clockRate: 0.99 });
  await sim.converge();
  await sim.finish(keeper.quorumSet('k', 'doomed', 3, 3));
  const heal = sim.cut([stale]);
  keeper.set('k', null);
  await sim.run(1500);
  for (const member of sim.members) member.pause(HOUR);
  await sim.run(HOUR + 50);
  heal();
  await sim.finish(stale.quorumGet('opens the connections', 3, 3));
  t.deepEqual(
    [forgetful.gossip.last('k'), keeper.gossip.last('k')?.value, stale.get('k')],
    [undefined, null, 'doomed'],
  );
  // The pauses make `forgetful` reply to the read, and `keeper` to the repair.
  keeper.pause(100);
  const { bytesSent } = forgetful.gossip.counts;
  const read = stale.quorumGet('k', 3, 2);
  await sim.run(50, () => forgetful.gossip.counts.bytesSent > bytesSent);
  forgetful.pause(500);
  t.is(await sim.finish(read), undefined);
});

test('V22: a quorum read or write fails with KV_NO_QUORUM and has no effect if too few replicas are reachable', async (t) => {
  const { sim, a } = await scene(3);
  const heal = sim.cut([a]);
  for (const withinMs of [1010, 0]) {
    await t.throwsAsync(sim.finish(a.quorumGet('k', 3, 2), withinMs), { ...NO_QUORUM, message: /"m2"/ });
    await t.throwsAsync(sim.finish(a.quorumSet('k', 'v', 3, 2), withinMs), NO_QUORUM);
    await sim.run(30_000);
  }
  heal();
  await sim.converge();
  t.is(a.get('k'), undefined);
});

test('V22: a quorum write with too few acknowledgements fails with KV_AMBIGUOUS and may still take effect', async (t) => {
  const { sim, all, a, c } = await scene(3);
  c.pause(2000);
  await t.throwsAsync(sim.finish(a.quorumSet('k', 'v', 3, 3), 1010), { code: 'KV_AMBIGUOUS' });
  await sim.converge();
  t.deepEqual(valuesOf(all, 'k'), ['v']);
});
