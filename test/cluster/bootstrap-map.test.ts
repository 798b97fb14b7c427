import test from 'ava';
import { AssertionError } from '../../src/base/assert.ts';
import { bootstrapMap } from '../../src/cluster/bootstrap-map.ts';
import { place } from '../../src/cluster/placement.ts';
import { KeyvalError } from '../../src/errors.ts';
import { addressOf, FOUNDED_AT_SECONDS, founderOf, mapOf } from './support/cluster-maps.ts';
import { wrongState } from './support/model.ts';

test('founders take the slots in their order, up and equally old', (t) => {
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

test('at version 1 partitions lie where its placement puts them for these addresses, all in sync', (t) => {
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

test('at version 1 slots are found by address, even where founders are not in the order of code units', (t) => {
  const sorted = mapOf(3, { partitions: 32, clusterVersion: 1 });
  const mixed = mapOf(3, { partitions: 32, clusterVersion: 1, members: [founderOf(3), founderOf(1), founderOf(2)] });
  const byAddress = (clusterMap: typeof sorted): unknown =>
    clusterMap.partitions.map((partition) => partition.target.map((slot) => clusterMap.members[slot]?.address));
  t.deepEqual(byAddress(mixed), byAddress(sorted));
});

test('first epochs are the bootstrap time in seconds, so tokens grow over a new bootstrap', (t) => {
  const { partitions } = mapOf(3, { partitions: 4 });
  t.true(partitions.every(({ epoch, firstEpoch }) => epoch === FOUNDED_AT_SECONDS && firstEpoch === epoch));
});

test('no lock is granted for as long as one of a former incarnation may last, unless there was none', (t) => {
  t.is(mapOf(1).partitions[0]?.locksFromMs, 0);
  t.is(mapOf(1, { isNew: false }).partitions[0]?.locksFromMs, FOUNDED_AT_SECONDS * 1_000 + 60_000);
});

test('witnesses keep nothing', (t) => {
  const clusterMap = mapOf(3, { partitions: 16, members: [founderOf(1), founderOf(2, 'witness'), founderOf(3)] });
  t.true(clusterMap.partitions.every(({ target }) => target.length === 2 && !target.includes(1)));
});

test('a cluster of witnesses alone is refused with what to do', (t) => {
  const bootstrap = (): unknown => mapOf(1, { members: [founderOf(1, 'witness')] });
  const error = t.throws(bootstrap, { instanceOf: KeyvalError, code: 'KV_USAGE' });
  t.regex(error?.message ?? '', /--witness/);
});

test('two founders with one id or one address are a bug of the caller', (t) => {
  const twin = { ...founderOf(2), id: 1 };
  t.throws(() => mapOf(2, { members: [founderOf(1), twin] }), { instanceOf: AssertionError });
  const neighbour = { ...founderOf(2), address: addressOf(1) };
  t.throws(() => mapOf(2, { members: [founderOf(1), neighbour] }), { instanceOf: AssertionError });
});

test('what else the caller has in its settings does not get into the cluster map', (t) => {
  const extended = { ...mapOf(1).settings, isNew: true, members: [founderOf(1)], more: 'than asked' };
  t.deepEqual(bootstrapMap(extended), mapOf(1));
});
