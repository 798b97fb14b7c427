import test from 'ava';
import {
  balancedShares,
  type FitNode,
  fitsBalancedPlacement,
} from '../../../../tools/simulate/scenario/balanced-fit.ts';

/** Returns a node for each character of `zones`. A `-` stands for a node without a zone. */
function nodesIn(zones: string, capacityBytes = 0): FitNode[] {
  return [...zones].map((zone) => ({ zone: zone.replace('-', ''), capacityBytes }));
}

for (const [condition, zones, partitions, replicas, expected] of [
  ['nodes without zones share the replicas evenly', '----', 8, 3, [6, 6, 6, 6]],
  ['an uneven share is rounded up', '-----', 8, 3, [5, 5, 5, 5, 5]],
  ['fewer nodes than replicas each hold every partition', '--', 8, 3, [8, 8]],
  ['two equal zones share the replicas evenly', 'aabb', 8, 3, [6, 6, 6, 6]],
  ['the only node of one of two zones holds every partition', 'aaab', 9, 3, [6, 6, 6, 9]],
  ['each of three zones holds one of three replicas', 'aaabc', 8, 3, [3, 3, 3, 8, 8]],
  ['a zone holds at most one of two replicas', 'aaabc', 12, 2, [4, 4, 4, 6, 6]],
  ['a single replica ignores the zones', 'aab', 6, 1, [2, 2, 2]],
  ['a single zone holds all replicas', 'aaa', 6, 2, [4, 4, 4]],
] as const) {
  test(`in a balanced placement, ${condition}`, (t) => {
    t.deepEqual(balancedShares(partitions, replicas, nodesIn(zones)), [...expected]);
  });
}

test('data that fills two zones to 80 % fits both zones, but not one', (t) => {
  const sizes = Array<number>(32).fill(10);
  t.true(fitsBalancedPlacement(sizes, 3, nodesIn('aabb', 300)));
  t.false(fitsBalancedPlacement(sizes, 3, nodesIn('aa', 300)));
});

test('data fits only if a node can hold its share of the largest partitions', (t) => {
  t.true(fitsBalancedPlacement([1, 50, 1, 40], 1, nodesIn('--', 90)));
  t.false(fitsBalancedPlacement([1, 50, 1, 40], 1, nodesIn('--', 89)));
});

test('data does not fit if one node is too small for its share', (t) => {
  t.false(fitsBalancedPlacement([10, 10, 10], 2, [...nodesIn('--', 1000), ...nodesIn('-', 19)]));
  t.true(fitsBalancedPlacement([10, 10, 10], 2, [...nodesIn('--', 1000), ...nodesIn('-', 20)]));
});

test('no data fits a cluster without nodes', (t) => {
  t.false(fitsBalancedPlacement([0], 3, []));
});
