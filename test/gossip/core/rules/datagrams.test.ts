import test from 'ava';
import type { Datagram } from '../../../../tools/simulate/gossip/lossy-network.ts';
import { carrying, logOf, MINUTE, scene, tapped, valuesOf } from './scene.ts';

const STRANGER = '10.9.9.9:8000';

for (const secret of [null, 'a secret']) {
  const how = secret === null ? 'without a secret' : 'with a secret';

  test(`V2: values with sizes near the datagram limit are gossiped in datagrams of at most 1,200 bytes, ${how}`, async (t) => {
    const { sim, a, b } = await scene(3, { secret });
    const sent = tapped(sim);
    for (let size = 1080; size < 1210; size += 1) a.set(`k${size}`, 'v'.repeat(size));
    for (let size = 1; size <= 512; size += 73) a.set('k'.repeat(size), 'v'.repeat(600));
    await sim.converge(1500);
    const largest = Math.max(...sent.map(({ bytes }) => bytes.length));
    t.true(largest > 1150 && largest <= 1200, `${largest}`);
    t.is(b.gossip.size.keys, 138);
  });

  test(`V3: a member counts invalid datagrams, logs them once and never replies to them, ${how}`, async (t) => {
    const { sim, a, told } = await scene(3, { secret });
    const sent = tapped(sim);
    const random = sim.world.random('garbage');
    for (let count = 0; count < 600; count += 1) {
      const bytes = Uint8Array.from({ length: count % 3 === 0 ? 64 : random.below(1500) }, () => random.u32());
      if (bytes.length > 2) bytes.set([0xd6, count % 5]);
      sim.network.deliver({ bytes, from: STRANGER, to: a.address }, count);
    }
    await sim.run(3000);
    t.is(a.gossip.counts.refused, 600);
    t.is(a.warnings.filter((line) => line.includes('not gossip')).length, 1);
    t.false(sent.some(({ to }) => to === STRANGER));
    t.deepEqual(told(/./), []);
  });

  test(`V3: if datagrams have a forged sender address, a member sends that address nothing but 64-byte handshake replies, ${how}`, async (t) => {
    const { sim, a } = await scene(1, { secret });
    const sent: Datagram[] = [];
    sim.network.block((_, to, protocol) => to === a.host && protocol === 'udp');
    sim.network.tap = (datagram) => {
      sent.push(datagram);
      if (datagram.to !== a.address) return;
      sim.network.deliver({ ...datagram, from: STRANGER }, 1);
      if (datagram.bytes[1] === 1) sim.network.deliver(datagram, 1); // The real sender must get its cookie too.
    };
    sim.start();
    await sim.run(5000);
    t.true(sent.some(({ to, bytes }) => to === a.address && bytes.length > 64));
    t.deepEqual(new Set(sent.filter(({ to }) => to === STRANGER).map(({ bytes }) => bytes.length)), new Set([64]));
  });

  test(`V5: a member reports each change only once even if datagrams are duplicated, reordered or replayed, ${how}`, async (t) => {
    const { sim, all, a, told } = await scene(4, {
      secret,
      duplicates: 0.5,
      reordering: 0.5,
      replays: 0.5,
      garbage: 0.1,
    });
    for (let value = 10; value < 50; value += 1) {
      a.set('k', `${value}`);
      await sim.run(50);
    }
    await sim.run(MINUTE);
    for (const { name } of all) {
      const changes = told(new RegExp(`${name}: k`));
      t.deepEqual(changes, [...new Set(changes)].sort());
    }
    t.deepEqual(valuesOf(all, 'k'), ['49']);
  });

  test(`V4: a key's value is sent ${secret === null ? 'in plain text' : 'encrypted'} in a group ${how}`, async (t) => {
    const { sim, a } = await scene(2, { secret });
    const sent = tapped(sim);
    a.set('k', 'confidential');
    await sim.converge(500);
    t.is(carrying(sent, 'confidential').length > 0, secret === null);
  });

  test(`V4: a member with a public IP address is ${secret === null ? 'ignored' : 'admitted'} by a group ${how}`, async (t) => {
    const { sim, a } = await scene(2, { secret });
    const outside = sim.start({ host: '203.0.113.7' });
    await sim.run(5000);
    t.is(a.stateOf(outside), secret === null ? undefined : 'alive');
    t.is(/only private and loopback addresses are heard.*203\.0\.113\.7/.test(logOf(a)), secret === null);
  });
}

test('V4: a member drops replayed datagrams, even minutes later and after a restart', async (t) => {
  const { sim, a } = await scene(1, { secret: 'a secret' });
  const sent = tapped(sim);
  const b = sim.start();
  await sim.run(3000);
  b.set('k', 'v');
  await sim.run(3000);
  b.kill();
  const recorded = sent.filter(({ to, bytes }) => to === a.address && (bytes[1] as number) > 2);
  t.true(recorded.length > 10);
  for (const afterMs of [100, MINUTE, 4 * MINUTE, 0]) {
    await sim.run(afterMs);
    const { gossip } = afterMs === 0 ? sim.restart(a) : a;
    const before = gossip.counts.refused;
    for (const { bytes, from } of recorded) gossip.received(bytes, from);
    t.is(gossip.counts.refused - before, recorded.length);
  }
});

test('V5: a delayed report that a member may have failed is ignored once that member has announced it is alive', async (t) => {
  const { sim, a, b, c, told } = await scene(3);
  const sent = tapped(sim);
  const heal = sim.cutOneWay([a], [b]);
  c.process.pause();
  await sim.run(MINUTE, () => a.stateOf(c) === 'suspect');
  await sim.run(300);
  c.process.resume();
  heal();
  await sim.run(10_000);
  for (const datagram of sent.filter(({ to }) => to === b.address)) sim.network.deliver(datagram, 0);
  t.false(await sim.run(1000, () => b.stateOf(c) !== 'alive'));
  t.notDeepEqual(told(/m3 suspected/), []);
});

for (const other of [{ cluster: 'theirs' }, { secret: 'another secret' }, { secret: null }]) {
  test(`V10: a member with a mismatched cluster name or secret cannot join: ${JSON.stringify(other)}`, async (t) => {
    const { sim, a } = await scene(2, { secret: 'a secret' });
    const first = sim.start(other);
    const second = sim.start({ ...other, join: [first.address] });
    const answers: Datagram[] = [];
    sim.network.tap = (datagram) => {
      if (datagram.from === first.address || datagram.from === second.address)
        sim.network.deliver({ ...datagram, to: a.address }, 1);
      else if (datagram.to === first.address || datagram.to === second.address) answers.push(datagram);
    };
    first.set('k', 'theirs');
    await sim.run(20_000);
    t.deepEqual([a.gossip.members().length, a.get('k'), second.get('k'), answers], [2, undefined, 'theirs', []]);
    t.regex(logOf(a), /another cluster name or secret/);
  });
}
