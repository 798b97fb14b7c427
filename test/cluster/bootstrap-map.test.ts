import test from 'ava';
import { AssertionError } from '../../src/base/assert.ts';
import { bootstrapMap } from '../../src/cluster/bootstrap-map.ts';
import { place } from '../../src/cluster/placement.ts';
import { KeyvalError } from '../../src/errors.ts';
import { addressOf, FOUNDED_AT_SECONDS, founderOf, mapOf } from './support/cluster-maps.ts';
import { wrongState } from './support/model.ts';

test('the initial members of a cluster are numbered in the given order and marked up', (t) => {
  const clusterMap = mapOf(3);
  t.is(clusterMap.version, 1);
  t.deepEqual(
    clusterMap.members.map((member) => [member?.slot, member?.id, member?.health, member?.joinedAt, member?.former]),
    [
      [0, 1, 'up', 1, ''],
      [1, 2, 'up', 1, ''],
      [2, 3, 'up', 1, ''],
    ],
  );
});

test('at protocol version 1, a new cluster places partitions by member address, with all replicas in sync', (t) => {
  const clusterMap = mapOf(5, { partitions: 64, clusterVersion: 1 });
  const members = clusterMap.members.map((member) => member?.address ?? '');
  const { replicas, members: sorted } = place(members, 64, 3);
  t.deepEqual(
    clusterMap.partitions.map((partition) => partition.target.map((slot) => clusterMap.members[slot]?.address)),
    replicas.map((kept) => kept.map((member) => sorted[member])),
  );
  t.true(clusterMap.partitions.every(({ primary, isr, target }) => primary === target[0] && isr.length === 3));
  t.is(wrongState(clusterMap), null);
});

test('at protocol version 1, partition placement does not depend on the order of the initial members', (t) => {
  const sorted = mapOf(3, { partitions: 32, clusterVersion: 1 });
  const mixed = mapOf(3, { partitions: 32, clusterVersion: 1, members: [founderOf(3), founderOf(1), founderOf(2)] });
  const byAddress = (clusterMap: typeof sorted): unknown =>
    clusterMap.partitions.map((partition) => partition.target.map((slot) => clusterMap.members[slot]?.address));
  t.deepEqual(byAddress(mixed), byAddress(sorted));
});

test("each partition's first epoch number is the cluster's creation time in seconds", (t) => {
  const { partitions } = mapOf(3, { partitions: 4 });
  t.true(partitions.every(({ epoch, firstEpoch }) => epoch === FOUNDED_AT_SECONDS && firstEpoch === epoch));
});

test('a bootstrapped cluster grants no locks for the maximum lease time, unless it is declared new and so cannot have earlier lock holders', (t) => {
  t.is(mapOf(1).partitions[0]?.locksFromMs, 0);
  t.is(mapOf(1, { isNew: false }).partitions[0]?.locksFromMs, FOUNDED_AT_SECONDS * 1_000 + 60_000);
});

test('a new cluster assigns no partitions to witnesses (vote-only nodes)', (t) => {
  const clusterMap = mapOf(3, { partitions: 16, members: [founderOf(1), founderOf(2, 'witness'), founderOf(3)] });
  t.true(clusterMap.partitions.every(({ target }) => target.length === 2 && !target.includes(1)));
});

test('creating a cluster of only witnesses (vote-only nodes) fails with KV_USAGE', (t) => {
  const bootstrap = (): unknown => mapOf(1, { members: [founderOf(1, 'witness')] });
  const error = t.throws(bootstrap, { instanceOf: KeyvalError, code: 'KV_USAGE' });
  t.regex(error?.message ?? '', /--witness/);
});

test('two initial members with the same ID or address throw an AssertionError', (t) => {
  const twin = { ...founderOf(2), id: 1 };
  t.throws(() => mapOf(2, { members: [founderOf(1), twin] }), { instanceOf: AssertionError });
  const neighbour = { ...founderOf(2), address: addressOf(1) };
  t.throws(() => mapOf(2, { members: [founderOf(1), neighbour] }), { instanceOf: AssertionError });
});

test('unknown properties of the bootstrap settings are not copied into the cluster map', (t) => {
  const extended = { ...mapOf(1).settings, isNew: true, members: [founderOf(1)], more: 'than asked' };
  t.deepEqual(bootstrapMap(extended), mapOf(1));
});
