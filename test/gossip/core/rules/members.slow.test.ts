import test from 'ava';
import { falseAlarms } from '../../../../tools/simulate/gossip/measures.ts';
import { DAY, HOUR, logOf, MINUTE, scene, sleep, valuesOf } from './scene.ts';

test("V6: when a member restarts at the same address, peers declare its old process dead with no 'suspect' phase", async (t) => {
  const { sim, a, b, told } = await scene(4);
  const successor = sim.restart(b);
  await sim.converge(3500);
  t.deepEqual([a.stateOf(b), a.stateOf(successor)], ['dead', 'alive']);
  t.deepEqual(told(/suspected|its name/), []);
});

for (const count of [2, 4]) {
  test(`V11: a peer reports a restarted member as 'dead' and then as 'alive' again, in a group of ${count}`, async (t) => {
    const { sim, b, told } = await scene(count);
    sim.restart(b);
    await sim.run(MINUTE);
    t.deepEqual(told(/^m1: m2 (dead|alive)/), ['m1: m2 alive', 'm1: m2 dead', 'm1: m2 alive']);
  });
}

test('V6: a member is reachable even if only one of its advertised addresses works', async (t) => {
  const { sim, a, b, told } = await scene(3);
  const added = sim.start({ host: '10.1.0.1', addresses: ['172.17.0.1:8000', b.address, '10.1.0.1:8000'] });
  await sim.run(30_000);
  a.set('k', 'v');
  await sim.run(100);
  t.is(added.get('k'), 'v');
  t.deepEqual(told(/suspected|dead/), []);
});

test('V6: if two members have the same name, the older one keeps it and both log the conflict', async (t) => {
  const { sim, a, b, told } = await scene(3);
  const twin = sim.start({ name: b.name, clockOffsetMs: -DAY });
  b.set('older', '1');
  twin.set('younger', '2');
  await sim.run(10_000);
  t.deepEqual(told(/its name/).sort(), [`${b.host} keeps its name`, `${twin.host} loses its name`]);
  for (const member of [b, twin]) t.regex(logOf(member), /have one name/);
  for (const { gossip } of sim.members) {
    t.like(
      gossip.replicasOf('k', 4).filter(({ name }) => name === b.name),
      [{ incarnation: b.incarnation }, undefined],
    );
  }
  t.deepEqual([a.get('older'), a.get('younger')], ['1', '2']);
});

for (const count of [2, 3, 10]) {
  test(`V7: in a group of ${count}, all members declare a killed member dead after suspecting it for at least 4 s`, async (t) => {
    const { sim, b, told } = await scene(count);
    b.kill(true);
    t.true(await sim.run(6000, () => told(/m2 suspected/).length > 0));
    await sim.run(3900);
    t.deepEqual(told(/dead/), []);
    await sim.converge(5000);
    t.is(told(/m2 dead/).length, count - 1);
  });
}

test('V7: a member waits at least 24 s to declare a peer dead if no other member confirms the failure', async (t) => {
  const { sim, a, told } = await scene(6);
  sim.cut([a]);
  await sim.run(24_000);
  t.deepEqual(told(/m1: .* dead/), []);
  await sim.run(4000);
  t.notDeepEqual(told(/m1: .* dead/), []);
});

test('V7: no member is suspected of failure when the network between two members fails in one direction', async (t) => {
  const { sim, a, b, told } = await scene(5);
  sim.cutOneWay([a], [b]);
  await sim.run(MINUTE);
  t.deepEqual(told(/./), []);
});

test('V7: a member suspected of failure is not declared dead if it responds in time', async (t) => {
  const { sim, b, told } = await scene(3);
  b.pause(4000);
  await sim.run(MINUTE);
  t.notDeepEqual(told(/m2 suspected/), []);
  t.deepEqual(told(/dead/), []);
});

test('V7: healthy members are not declared dead when an isolated member reconnects', async (t) => {
  const { sim, a, e, told } = await scene(5);
  const heal = sim.cut([e]);
  await sim.run(2 * MINUTE);
  t.is(e.stateOf(a), 'dead');
  heal();
  await sim.converge(15_000);
  await sim.run(30_000);
  t.deepEqual(told(/m[1-4]: m[1-4] dead/), []);
});

test('V7: two members that were isolated together for over 10 minutes do not declare each other dead on rejoining', async (t) => {
  const { sim, d, e, told } = await scene(5);
  const heal = sim.cut([d, e]);
  await sim.run(MINUTE);
  await sleep(sim, 10 * MINUTE);
  heal();
  await sim.converge();
  t.deepEqual(told(/m[45]: m[45] dead/), []);
});

test('V7: if an isolated member declares a peer dead and then reconnects, the other members do not declare that peer dead', async (t) => {
  const { sim, e, told } = await scene(6);
  const heal = sim.cut([e]);
  t.true(await sim.run(MINUTE, () => told(/m5: .* dead/).length > 0));
  heal();
  await sim.run(30_000);
  t.deepEqual(told(/m[^5]: m[^5] dead/), []);
});

test('V7: a member whose UDP is blocked stays alive, receives changes over TCP and logs a warning', async (t) => {
  const { sim, all, a, d, told } = await scene(4);
  sim.cut([d], 'udp');
  await sim.run(20_000);
  for (const writer of [a, d, a, d]) {
    writer.set('k', writer.name);
    await sim.run(1500);
    t.deepEqual(valuesOf(all, 'k'), [writer.name]);
  }
  t.deepEqual(told(/suspected|dead/), []);
  t.regex(logOf(d), /UDP is blocked/);
});

test('V7: with 30 % packet loss, members join, none is declared dead, and all changes arrive', async (t) => {
  const { sim, all, a, told } = await scene(8, { loss: 0.3, secret: 'a secret' });
  for (const member of all) {
    member.set(member.name, 'v');
    await sim.run(20_000);
  }
  await sim.converge(0);
  t.is(a.gossip.size.keys, 8);
  t.deepEqual(told(/dead/), []);
});

test('V8: slow members do not suspect healthy members of having failed', async (t) => {
  const { sim, a, b } = await scene(6);
  a.slowDown(3000, 300);
  b.slowDown(3000, 5);
  const { slow, healthy } = await falseAlarms(sim, [a, b], 2 * MINUTE);
  t.true(slow.suspicions > 0);
  t.deepEqual(healthy, { suspicions: 0, deaths: 0 });
});

test('V8: a member with a slow network suspects few peers of failure and declares none dead', async (t) => {
  const { sim, a, told } = await scene(6);
  sim.network.lagsMs.set(a.host, 800);
  await sim.run(MINUTE);
  t.true(told(/m1: .* suspected/).length < 10);
  t.deepEqual(told(/dead/), []);
});

test('V8: a member that resumes from a pause reads the waiting replies before it handles timeouts', async (t) => {
  const { sim, a, b } = await scene(3);
  await sim.finish(a.quorumSet('k', 'v', 3, 3));
  sim.network.lagsMs.set(b.host, 100);
  const read = a.quorumGet('k', 3, 3);
  await sim.run(50);
  a.pause(2000);
  t.is(await sim.finish(read), 'v');
});

test('V8: a member does not count its own pauses towards the timeout for declaring a peer dead', async (t) => {
  const { sim, a, b, told } = await scene(2);
  b.pause(12_000);
  t.true(await sim.run(3000, () => a.stateOf(b) === 'suspect'));
  a.pause(9000);
  await sim.run(30_000);
  t.deepEqual(told(/dead/), []);
});

test('V8: a member that pauses repeatedly still detects a dead member', async (t) => {
  const { sim, a, b } = await scene(2);
  for (let stall = 0; stall < 40; stall += 1) {
    if (stall === 5) b.kill();
    a.pause(600);
    await sim.run(1500);
  }
  t.is(a.stateOf(b), 'dead');
});

test('V9: a member retries a seed address after a load balancer routes the first attempt back to the member', async (t) => {
  const { sim, a } = await scene(2);
  const balanced = '10.9.9.9:8000';
  const added = sim.start({ join: [balanced] });
  sim.network.listen(balanced, added.process, (channel) => added.gossip.accept(channel));
  await sim.run(1000);
  sim.network.listen(balanced, a.process, (channel) => a.gossip.accept(channel));
  await sim.run(MINUTE);
  t.is(a.stateOf(added), 'alive');
});

test('V9: members reconnect after a network partition even if they were declared dead and the seed member is gone', async (t) => {
  const { sim, a, b, c, d } = await scene(5);
  a.kill();
  const heal = sim.cut([b, c]);
  await sim.run(2 * MINUTE);
  t.deepEqual([b.stateOf(d), d.stateOf(b)], ['dead', 'dead']);
  heal();
  await sim.converge(20_000);
});

test("V9: separately started groups merge because members keep resolving the seed's DNS name", async (t) => {
  const { sim, a, b } = await scene(2);
  b.gossip.join('later.test');
  await sim.run(10_000);
  sim.names.set('later.test', [a.address]);
  const other = sim.start({ join: [] });
  sim.start({ join: [other.address] }).set('k', 'v');
  await sim.run(MINUTE);
  sim.names.set('later.test', [a.address, other.address]);
  await sim.converge(40_000);
  t.is(a.get('k'), 'v');
});

test("V9: an unrelated process at a dead member's address is not added to the group", async (t) => {
  const { sim, a, c } = await scene(3);
  const stranger = sim.restart(c, { name: 'stranger', join: [] });
  await sim.run(MINUTE);
  t.deepEqual([a.stateOf(c), a.stateOf(stranger), stranger.stateOf(a)], ['dead', undefined, undefined]);
});

test('V9: a dead member is forgotten a day after its death, even by members that learned of it late', async (t) => {
  const { sim, a, c } = await scene(3);
  c.kill();
  await sim.converge();
  await sleep(sim, 23 * HOUR);
  const late = sim.start();
  await sim.converge();
  t.is(late.stateOf(c), 'dead');
  await sleep(sim, HOUR);
  t.deepEqual([a.stateOf(c), late.stateOf(c)], [undefined, undefined]);
});

test('V11: a rolling restart loses no write, and no member is suspected of failure or declared dead', async (t) => {
  const { sim, all, told } = await scene(5);
  for (const member of all) {
    member.set(member.name, 'last words'.padEnd(5000));
    await sim.finish(member.end(), 2000);
    await sim.run(1000);
    for (const other of sim.members) t.is(other.stateOf(member), 'left');
    sim.start({ name: member.name, host: member.host });
    await sim.converge();
  }
  t.deepEqual(told(/suspected|dead/), []);
  t.is(sim.members[0]?.gossip.size.keys, 5);
});

test('V11: members that shut down concurrently hand their writes to the remaining member', async (t) => {
  for (const seed of [1, 2, 3, 4]) {
    const { sim, all, a } = await scene(5, { seed });
    const ending = all.slice(1);
    for (const member of ending) member.set(member.name, 'v'.repeat(5000));
    sim.cut([a], 'udp');
    await sim.finish(Promise.all(ending.map((member) => member.end())));
    t.is(a.gossip.size.keys, 4);
  }
});

test('V11: an isolated member still shuts down, and logs that no peer has confirmed its writes', async (t) => {
  const { sim, b } = await scene(3);
  const heal = sim.cut([b]);
  b.set('k', 'v');
  await sim.finish(b.gossip.end(), 2100);
  t.regex(logOf(b), /before another member has confirmed/);
  const { bytesSent } = b.gossip.counts;
  heal();
  await sim.run(MINUTE);
  t.is(b.gossip.counts.bytesSent, bytesSent);
});

test('V11: a member that has failed three times is reported alive again only after 30 s without a failure', async (t) => {
  const { sim, a, c, told } = await scene(3);
  for (let flap = 0; flap < 8; flap += 1) {
    c.pause(12_000);
    await sim.run(20_000);
    t.is(a.stateOf(c), 'alive');
  }
  const states = (): string =>
    told(/m1: m3 (dead|alive)/)
      .join()
      .replaceAll('m1: m3 ', '');
  t.is(states(), 'dead,alive,dead,alive,dead');
  t.regex(logOf(a), /flaps/);
  await sim.run(30_000);
  t.is(states(), 'dead,alive,dead,alive,dead,alive');
});
