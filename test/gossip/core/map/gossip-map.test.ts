/**
 * Replicas of the gossiped map without a network. Each test controls the clock and which replica receives which write.
 */
import test from 'ava';
import { Prng } from '../../../../src/base/prng.ts';
import { GossipContext } from '../../../../src/gossip/core/context.ts';
import { ClusterTime } from '../../../../src/gossip/core/map/cluster-time.ts';
import { checkWrite, compareStamps, type Entry, newestOf, stampAbove } from '../../../../src/gossip/core/map/entry.ts';
import { GossipMap } from '../../../../src/gossip/core/map/gossip-map.ts';
import { IDLE_WRITERS_MAX } from '../../../../src/gossip/core/map/version-vector.ts';
import type { GossipPorts } from '../../../../src/gossip/core/ports.ts';
import fc from '../../../helpers/fast-check.ts';

const HOUR_MS = 3_600_000;
const VALUE = Uint8Array.of(1);
const idOf = (entry: Entry | null): string => `${entry?.writer} ${entry?.number}`;

function replicas() {
  let nowMs = 0;
  const clock = { monotonicMs: () => nowMs, unixMs: () => 1.8e12 + nowMs };
  const ports = { clock, random: new Prng(1), log: { write() {} } } as unknown as GossipPorts;
  const all = ['a', 'b', 'c'].map((name) => {
    const context = new GossipContext({ name, cluster: 'test', secret: null, addresses: [] }, ports, {
      changed() {},
      memberChanged() {},
    });
    return new GossipMap(context, new ClusterTime(context));
  }) as [GossipMap, GossipMap, GossipMap];
  const pass = (ms: number, missesMembers = false): void => {
    nowMs += ms;
    for (const map of all) map.sweep(missesMembers);
  };
  return { all, a: all[0], b: all[1], c: all[2], pass };
}

/** Runs one direction of a state sync. The test can interleave other steps at each `yield`. */
function* transfer(from: GossipMap, to: GossipMap): Generator<void> {
  const sent = from.snapshot();
  for (const slot of sent.unseenBy(to.vector.progress())) {
    yield;
    to.applyRemote(from.entryOf(slot));
  }
  const own = to.snapshot();
  const differing = own.differingFrom(sent.digests());
  yield;
  for (const entry of own.droppedBy(differing, sent.hashesOf(differing.map(({ writer }) => writer))))
    to.drop(entry, '');
  to.mergeVector(sent.digests());
}

function reconcile(maps: readonly GossipMap[]): void {
  for (const from of [...maps, ...maps]) for (const to of maps) if (from !== to) Array.from(transfer(from, to));
}

test('V5, V14, V15: replicas converge on the latest writes and deletions despite lost messages and aborted syncs', async (t) => {
  const kinds = fc.constantFrom('set', 'set', 'delete', 'news', 'news', 'begin', 'step', 'step', 'step', 'days');
  const steps = fc.array(fc.tuple(kinds, fc.nat(2), fc.nat(99)), { maxLength: 80, size: 'max' });
  const holds = fc.property(steps, (script) => {
    const { all, a, pass } = replicas();
    const writes: Entry[] = [];
    const deleted = new Set<string>();
    let transfers: Generator<void>[] = [];
    for (const [kind, at, pick] of script) {
      const map = all[at] as GossipMap;
      const key = `k${pick % 3}`;
      if (kind === 'delete') deleted.add(idOf(map.get(key)));
      if (kind === 'set' || kind === 'delete') writes.push(map.write(key, kind === 'set' ? VALUE : null));
      if (kind === 'news' && writes.length > 0) map.applyRemote(writes[pick % writes.length] as Entry);
      if (kind === 'begin') transfers.push(transfer(map, all[(at + 1 + (pick % 2)) % 3] as GossipMap));
      if (kind === 'step') transfers[pick % transfers.length]?.next();
      if (kind === 'days') transfers = [];
      pass(kind === 'days' ? 48 * HOUR_MS : pick % 2);
    }
    reconcile(all);
    const lastValues = [...Map.groupBy(writes, ({ key }) => key).values()]
      .map((ofKey) => newestOf(ofKey) as Entry)
      .filter(({ value }) => value !== null);
    return all.every(
      (map) =>
        map.sum === a.sum &&
        lastValues.every((entry) => idOf(map.get(entry.key)) === idOf(entry)) &&
        [...map.values()].every((entry) => !deleted.has(idOf(entry)) && idOf(a.get(entry.key)) === idOf(entry)),
    );
  });
  await t.notThrowsAsync(() => fc.assert(holds, { seed: 15, numRuns: 1000 }));
});

test('V15: a tombstone is dropped an hour after the deletion, even by a member that received it late', (t) => {
  const { a, b, pass } = replicas();
  a.write('k', VALUE);
  a.write('k', null);
  pass(0.9 * HOUR_MS);
  reconcile([a, b]);
  t.like(b.get('k'), { value: null });
  pass(0.2 * HOUR_MS);
  t.deepEqual([a.get('k'), b.get('k'), a.bytes, b.bytes], [null, null, 0, 0]);
});

test('V15: a replica that has missed a write retains tombstones for at least 23 hours instead of one hour', (t) => {
  const { a, b, pass } = replicas();
  const missed = a.write('k', VALUE);
  b.applyRemote(a.write('k', VALUE));
  b.write('k', null);
  b.write('other', null);
  pass(23 * HOUR_MS);
  t.not(b.get('other'), null);
  pass(1000 * HOUR_MS);
  t.is(b.get('other'), null);
  t.is(b.applyRemote(missed), 'old');
  reconcile([a, b]);
  pass(HOUR_MS);
  t.deepEqual([a.get('k'), b.get('k')], [null, null]);
});

test('V15: a delayed write does not restore a deleted key on a new member after the tombstone is dropped', (t) => {
  const { a, b, c, pass } = replicas();
  a.write('k', VALUE);
  const second = a.write('k', VALUE);
  b.applyRemote(second);
  b.write('k', null);
  reconcile([b, c]);
  pass(1000 * HOUR_MS);
  t.is(c.applyRemote(second), 'old');
});

test('V15: a member retains tombstones for a day instead of an hour while some of its peers are unreachable', (t) => {
  const { a, b, pass } = replicas();
  const older = b.write('k', VALUE);
  pass(60_000);
  a.write('k', null);
  a.write('other', null);
  pass(23 * HOUR_MS, true);
  t.is(a.applyRemote(older), 'old');
  pass(HOUR_MS, true);
  t.is(a.get('other'), null);
});

test('V15: a deleted key can be written again even if its previous write was timestamped a year in the future', (t) => {
  const { a, b, pass } = replicas();
  b.write('k', VALUE);
  b.shiftStamps(8760 * HOUR_MS);
  reconcile([a, b]);
  a.write('k', null);
  pass(48 * HOUR_MS);
  const again = a.write('k', VALUE);
  reconcile([a, b]);
  t.deepEqual([a.get('k'), b.get('k')], [again, again]);
});

test('V15: when the version vector drops idle writers, it retains a writer whose values are still in the map', (t) => {
  const { a, b } = replicas();
  const entry = { ...b.write('k', VALUE), timeMs: 0 };
  a.applyRemote(entry);
  a.mergeVector(Array.from({ length: IDLE_WRITERS_MAX + 1 }, (_, at) => ({ writer: at + 1, upTo: 7, lastMs: at + 1 })));
  t.deepEqual(
    [1, 2, entry.writer].map((writer) => a.vector.upTo(writer)),
    [0, 7, 1],
  );
});

test('V14: a member switches to a new writer ID if a peer has seen writes under its ID that it never made', (t) => {
  const { a } = replicas();
  const { writer } = a.write('k', VALUE);
  a.mergeVector([{ writer, upTo: 1, lastMs: 0 }]);
  t.is(a.write('k', VALUE).writer, writer);
  a.mergeVector([{ writer, upTo: 9, lastMs: 0 }]);
  t.not(a.write('k', VALUE).writer, writer);
});

test('V12: stampAbove() returns a later hybrid timestamp even if the logical counter is at its maximum', (t) => {
  for (const counter of [0, 0xffff]) {
    const last = { timeMs: 100, counter, writer: 9 };
    const next = stampAbove(last, 5, 1);
    t.true(compareStamps(next, last) > 0 && next.counter <= 0xffff);
  }
});

test('V18: checkWrite rejects a key that is empty, exceeds 512 bytes or is not well-formed Unicode', (t) => {
  t.notThrows(() => checkWrite('é'.repeat(256), VALUE));
  for (const key of ['', 'é'.repeat(257), 'half \ud83d'])
    t.throws(() => checkWrite(key, VALUE), { code: 'KV_BAD_KEY' });
});
