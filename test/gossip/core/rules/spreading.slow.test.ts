import test from 'ava';
import { bytesPerSecond, spread } from '../../../../tools/simulate/gossip/measures.ts';
import { SimGossip } from '../../../../tools/simulate/gossip/sim-gossip.ts';
import { carrying, MINUTE, scene, tapped } from './scene.ts';

const LARGEST = new Uint8Array(64 * 1024);

test('V16: a member that writes a key twice in a row gossips only the second value', async (t) => {
  const { sim, a } = await scene(6);
  await sim.run(10_000);
  const sent = tapped(sim);
  const receivers = (): string[] =>
    carrying(sent, 'newest')
      .filter(({ from }) => from === a.address)
      .map(({ to }) => to);
  a.set('k', 'overwritten');
  a.set('k', 'newest');
  await sim.run(20);
  t.is(new Set(receivers()).size, 3);
  await sim.run(5000);
  t.is(receivers().length, 8);
  t.deepEqual(carrying(sent, 'overwritten'), []);
});

test('V16: with 10 % packet loss, a change reaches 32 members within one second and ten hops', async (t) => {
  const { sim, all } = await scene(32, { loss: 0.1 });
  for (const writer of all.slice(0, 5)) {
    const { ms, hops } = await spread(sim, writer, writer.name, 'v');
    t.true(ms < 1000 && hops >= 2 && hops <= 10, `${ms} ms, ${hops} hops`);
  }
  await sim.run(2000);
  t.true((await bytesPerSecond(sim, () => sim.run(10_000))) < 1000);
});

test('V16: every member receives each change at least twice from one particular peer', async (t) => {
  const { sim, all, a } = await scene(12);
  const sent = tapped(sim);
  const values = ['first', 'second', 'third', 'fourth'];
  for (const value of values) {
    a.set('k', value);
    await sim.run(1000);
  }
  const repeats = (sender: string, receiver: string): boolean =>
    values.every(
      (value) => carrying(sent, value).filter(({ from, to }) => from === sender && to === receiver).length >= 2,
    );
  t.true(all.every((receiver) => all.some((sender) => repeats(sender.address, receiver.address))));
});

test('V16: each member downloads a large value only once, usually from a peer other than the writer', async (t) => {
  const { sim, all, a } = await scene(16);
  const before = a.gossip.counts.bytesSent;
  const { ms } = await spread(sim, a, 'k', 'v'.repeat(LARGEST.length));
  await sim.run(2000);
  t.true(ms < 1000);
  t.true(a.gossip.counts.bytesSent - before < 8 * LARGEST.length);
  t.true(all.every(({ traffic }) => traffic.streamBytesReceived < 2 * LARGEST.length));
});

test('V17: a checksum mismatch between members triggers a sync that recovers a lost write', async (t) => {
  const { sim, a, b } = await scene(3);
  const heal = sim.cut([b], 'udp');
  a.set('k', 'v');
  await sim.run(1500);
  heal();
  t.is(b.get('k'), undefined);
  await sim.run(4000);
  t.is(b.get('k'), 'v');
});

test('V17: under continuous writes, the periodic state sync delivers a write that was lost', async (t) => {
  const { sim, a, b } = await scene(2);
  const heal = sim.cut([b]);
  a.set('k', 'v');
  await sim.run(1700);
  heal();
  for (let beat = 0; beat < 150; beat += 1) {
    for (const member of [a, b]) member.set(member.name, `${beat}`);
    await sim.run(200);
  }
  t.is(b.get('k'), 'v');
});

test('V17: sync traffic stays within 10 MiB/s while a member catches up, and under 1 kB/s afterwards', async (t) => {
  const { sim, a } = await scene(1);
  for (let key = 0; key < 64; key += 1) a.gossip.set(`k${key}`, LARGEST);
  const b = sim.start();
  await sim.run(200);
  t.true(b.gossip.size.bytes > 0 && b.gossip.size.bytes <= 2 * 2 ** 20);
  await sim.run(5000);
  t.is(b.gossip.size.keys, 64);
  t.true((await bytesPerSecond(sim, () => sim.run(MINUTE))) < 1000);
});

test('V18: a member with 100,000 keys rejects a new key but still overwrites existing ones', (t) => {
  const { gossip } = new SimGossip().start();
  const value = new Uint8Array(1);
  for (let key = 0; key < 100_000; key += 1) gossip.set(`k${key}`, value);
  t.throws(() => gossip.set('more', value), { code: 'KV_OUT_OF_MEMORY' });
  t.notThrows(() => gossip.set('k0', LARGEST));
});

test('V18: a member whose map is at its size limit rejects local writes but accepts replicated ones', async (t) => {
  const { sim, a, b } = await scene(2);
  const heal = sim.cut([b]);
  for (let key = 0; key < 1023; key += 1) a.gossip.set(`a${key}`, LARGEST);
  for (let key = 0; key < 10; key += 1) b.gossip.set(`b${key}`, LARGEST);
  t.throws(() => a.gossip.set('more', LARGEST), { code: 'KV_OUT_OF_MEMORY' });
  await sim.run(MINUTE);
  heal();
  await sim.run(MINUTE);
  t.deepEqual([a.gossip.size.keys, b.gossip.size.keys], [1033, 1033]);
  t.throws(() => b.set('more', 'v'), { code: 'KV_OUT_OF_MEMORY' });
  for (let key = 0; key < 10; key += 1) b.set(`a${key}`, null);
  t.notThrows(() => b.set('more', 'v'));
});
