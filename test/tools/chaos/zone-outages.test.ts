import test from 'ava';
import { abnormalityOf, type ClusterView } from '../../../tools/chaos/zone-outages/normal.ts';

const MIB = 1024 * 1024;
const ADDRESSES = ['a1', 'a2', 'b1', 'b2'];
const PLACEMENT = ADDRESSES.map((absent) => ADDRESSES.filter((address) => address !== absent));

/** Returns a cluster whose nodes each hold three partitions of 10 MiB, with changes to its first node and partition. */
function viewWith(
  node: Partial<ClusterView['nodes'][number]> = {},
  partition: Partial<ClusterView['partitions'][number]> = {},
): ClusterView {
  return {
    nodes: ADDRESSES.map((address, at) => ({
      address,
      zone: address.charAt(0),
      problem: null,
      usedBytes: 30 * MIB,
      ...(at === 0 && node),
    })),
    partitions: PLACEMENT.map((target, at) => ({
      partition: at,
      primary: target[0] as string,
      inSync: target,
      target,
      ...(at === 0 && partition),
    })),
  };
}

const BEFORE = viewWith();

test('a cluster is normal if its fullest node has grown by at most one partition', (t) => {
  t.is(abnormalityOf(viewWith({ usedBytes: 40 * MIB }), BEFORE, BEFORE), null);
});

for (const [condition, view, expected] of [
  ['a node is not ready', viewWith({ problem: 'no commander' }), /a1 is not ready: no commander/],
  ['a partition lacks a replica', viewWith({}, { inSync: ['a2', 'b1'] }), /partition 0 has 2 of 3 replicas/],
  ['a partition is in one zone', viewWith({ zone: 'b' }), /partition 1 are in zone b/],
  ['a replica is being moved', viewWith({}, { target: ['a1', 'b1', 'b2'] }), /partition 0 is still moving/],
  ['a primary has just changed', viewWith({}, { primary: 'b1' }), /partition 0 is still moving/],
  ['a node has grown by more than a partition', viewWith({ usedBytes: 41 * MIB }), /41.0 MiB, expected at most 40.0/],
] as const) {
  test(`a cluster is not normal if ${condition}`, (t) => {
    t.regex(abnormalityOf(view, BEFORE, BEFORE) ?? '', expected);
  });
}
