import test from 'ava';
import { carrying, DAY, HOUR, logOf, MINUTE, scene, sleep, tapped, valuesOf, YEAR } from './scene.ts';

test('V14: a datagram that is delayed for hours does not restore a deleted key', async (t) => {
  const { sim, all, a, b, told } = await scene(3);
  const sent = tapped(sim);
  const heal = sim.cutOneWay([a], [b]);
  a.set('k', 'doomed');
  await sim.run(400);
  heal();
  a.set('k', null);
  await sim.run(MINUTE);
  await sleep(sim, 2 * HOUR);
  t.is(b.gossip.size.bytes, 0);
  for (const datagram of carrying(sent, 'doomed')) sim.network.deliver(datagram, 0);
  await sim.run(1000);
  t.deepEqual(told(/m2: k/), ['m2: k = doomed', 'm2: k = null']);
  t.deepEqual(valuesOf(all, 'k'), [undefined]);
});

test('V14: a member recovers a missed write even after it has received a later write from the same peer', async (t) => {
  const { sim, all, a, b } = await scene(3);
  const heal = sim.cut([b]);
  a.set('skipped', '1');
  await sim.run(1500);
  heal();
  a.set('heard', '2');
  await sim.run(100);
  t.deepEqual([b.get('skipped'), b.get('heard')], [undefined, '2']);
  await sim.converge();
  t.deepEqual(valuesOf(all, 'skipped'), ['1']);
});

test('V14: writes still replicate from a member restored from a process snapshot, which takes a new writer ID', async (t) => {
  const { sim, a, b } = await scene(3);
  b.set('before', '1');
  await sim.converge();
  const restored = sim.restart(b, { cloneOf: b });
  t.is(restored.incarnation, b.incarnation);
  await sim.converge();
  restored.set('after', '2');
  await sim.converge();
  t.deepEqual([a.get('before'), a.get('after')], ['1', '2']);
  t.regex(logOf(restored), /new writer/);
});

test('V15: after a network partition of over an hour, the writes and deletions of both sides are merged', async (t) => {
  const { sim, a, c, d } = await scene(4);
  const keys = ['deleted here', 'deleted there', 'here', 'there', 'both', 'untouched'];
  for (const key of keys) a.set(key, 'old');
  await sim.converge();
  const heal = sim.cut([c, d]);
  a.set('deleted here', null);
  d.set('deleted there', null);
  for (const key of ['here', 'both']) a.set(key, 'a');
  await sim.run(HOUR + MINUTE);
  for (const key of ['there', 'both']) d.set(key, 'd');
  heal();
  await sim.converge(20_000);
  t.deepEqual(
    keys.map((key) => a.get(key)),
    [undefined, undefined, 'a', 'd', 'd', 'old'],
  );
});

test('V15: a member that returns after days does not bring deleted keys back', async (t) => {
  const { sim, a, b, c, told } = await scene(3);
  a.set('theirs', 'doomed');
  c.set('its own', 'doomed');
  await sim.converge();
  const heal = sim.cut([c]);
  for (const key of ['theirs', 'its own']) b.set(key, null);
  c.set('meanwhile', 'kept');
  await sim.run(MINUTE);
  await sleep(sim, 10 * DAY);
  t.is(a.gossip.size.bytes, 0);
  const heir = sim.start();
  await sim.converge(5000, [a, b, heir]);
  for (const member of [a, b]) await sim.finish(member.end());
  heal();
  c.gossip.join(heir.address);
  await sim.converge();
  t.deepEqual(
    [...c.gossip.values()].map(({ key }) => key),
    ['meanwhile'],
  );
  t.deepEqual(told(/m4: .* = /), ['m4: meanwhile = kept']);
  t.is(told(/m3: .* = null/).length, 2);
});

test('V15: a deletion overrides an older write that an unreachable member delivers 23 hours later', async (t) => {
  const { sim, all, a, c } = await scene(3);
  const heal = sim.cut([c]);
  c.set('k', 'older');
  await sim.run(1000);
  a.set('k', null);
  await sim.run(MINUTE);
  await sleep(sim, 23 * HOUR);
  heal();
  await sim.converge();
  t.deepEqual(valuesOf(all, 'k'), [undefined]);
});

test('V15: a deleted key stays deleted when an isolated member reconnects through a new member days later', async (t) => {
  const { sim, a, b, c } = await scene(3);
  c.set('k', 'never news');
  c.set('k', 'doomed');
  await sim.run(1000);
  c.kill();
  const heal = sim.cut([b]);
  a.set('k', null);
  const heir = sim.start();
  await sim.run(MINUTE);
  await sleep(sim, 3 * DAY);
  await sim.finish(a.end());
  heal();
  b.gossip.join(heir.address);
  await sim.converge();
  t.deepEqual(valuesOf([b, heir], 'k'), [undefined]);
});

test('V15: a key whose last write was timestamped a year in the future can be written again days after deletion', async (t) => {
  const { sim, all, a, c } = await scene(4);
  const ahead = sim.start({ join: [], clockOffsetMs: YEAR });
  const witness = sim.start({ join: [ahead.address], clockOffsetMs: YEAR });
  await sim.run(500);
  witness.kill();
  ahead.set('k', 'ahead');
  ahead.gossip.join(a.address);
  await sim.run(500);
  ahead.kill();
  await sim.run(MINUTE);
  t.true((c.gossip.get('k')?.timeMs ?? 0) > a.gossip.nowMs() + YEAR - DAY);
  const heal = sim.cut([c]);
  a.set('k', null);
  await sim.run(MINUTE);
  await sleep(sim, 2 * DAY);
  a.set('k', 'new');
  heal();
  await sim.converge();
  t.deepEqual(valuesOf(all, 'k'), ['new']);
});

test('V15: a new member receives all keys even if its state syncs are interrupted', async (t) => {
  const { sim, a } = await scene(1);
  for (let key = 0; key < 40; key += 1) a.gossip.set(`k${key}`, new Uint8Array(30_000));
  const b = sim.start();
  for (const keys of [1, 20]) {
    await sim.run(MINUTE, () => b.gossip.size.keys >= keys);
    t.true(sim.network.reset(a.host, b.host) > 0);
  }
  await sim.converge();
  t.is(b.gossip.size.keys, 40);
});
