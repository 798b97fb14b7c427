import test from 'ava';
import { hashSlot, partitionOfSlot } from '../../../../src/base/hash-slot.ts';
import { KeyNames } from '../../../../tools/simulate/scenario/key-names.ts';

const PARTITIONS = 4;

function partitionOf(key: string): number {
  const bytes = new TextEncoder().encode(key);
  return partitionOfSlot(hashSlot(bytes, 0, bytes.length), PARTITIONS);
}

test('after a partition loses its data, the simulated workload switches to new key names that map to the same partition', (t) => {
  const names = new KeyNames(PARTITIONS);
  const bases = Array.from({ length: 40 }, (_, key) => `k${key}`);
  const before = bases.map((base) => names.of(base));
  names.begin(2);
  for (const [index, base] of bases.entries()) {
    const [old, now] = [before[index] as string, names.of(base)];
    t.is(partitionOf(now), partitionOf(old));
    t.is(now === old, partitionOf(old) !== 2);
    t.is(names.isCurrent(old), partitionOf(old) !== 2);
    t.true(names.isCurrent(now));
  }
  names.begin('all');
  t.true(bases.every((base, index) => !names.isCurrent(before[index] as string) && names.isCurrent(names.of(base))));
});

test('after a partition loses its data and the simulated workload renames its keys, isCurrent() is false for any text that contains an old key name', (t) => {
  const names = new KeyNames(PARTITIONS);
  const told = `guarded by ${names.of('lock0')}`;
  t.true(names.isCurrent(told));
  names.begin(partitionOf('lock0'));
  t.false(names.isCurrent(told));
});
