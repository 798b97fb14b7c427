import test from 'ava';
import { type RemovalFacts, shortagesAfterRemoval } from '../../../src/cli/cluster/removal-memory.ts';

/** Returns a cluster whose nodes are named by letters and have a limit of 1,000 bytes. Each target is one partition. */
function clusterOf(names: string, targets: readonly string[], replicaBytes: number, eviction = 'none'): RemovalFacts {
  const replicasOf = (name: string): number => targets.filter((target) => target.includes(name)).length;
  return {
    members: [...names].map((address) => ({ address, role: 'data', health: 'up', replicas: replicasOf(address) })),
    partitions: targets.map((target) => ({ target: [...target], inSync: [...target] })),
    memory: new Map(
      [...names].map((name) => [name, { usedBytes: replicasOf(name) * replicaBytes, maxBytes: 1000, eviction }]),
    ),
  };
}

const FOUR_NODES = ['abc', 'abd', 'acd', 'bcd'];

test('the memory forecast predicts that removing one of four nodes, each 90 % full, makes the other three run out of memory', (t) => {
  t.deepEqual(
    shortagesAfterRemoval(clusterOf('abcd', FOUR_NODES, 300), 'd'),
    [...'abc'].map((address) => ({ address, neededBytes: 1200, maxBytes: 1000, isLasting: true })),
  );
});

test('the forecast for removing a node shows no memory shortage if its replicas fit on the remaining nodes', (t) => {
  t.deepEqual(shortagesAfterRemoval(clusterOf('abcd', FOUR_NODES, 240), 'd'), []);
  t.deepEqual(shortagesAfterRemoval(clusterOf('abc', ['abc'], 1000), 'c'), []);
});

test('the memory forecast for replacing a node depends only on the memory limit of the new node', (t) => {
  const facts = clusterOf('abcde', FOUR_NODES, 300);
  t.deepEqual(shortagesAfterRemoval(facts, 'd', 'e'), []);
  const memory = new Map([...facts.memory, ['e', { usedBytes: 0, maxBytes: 800 }]]);
  t.like(shortagesAfterRemoval({ ...facts, memory }, 'd', 'e'), [{ address: 'e', neededBytes: 900, isLasting: true }]);
});

test('a memory shortage that is predicted for a node removal is marked as temporary if rebalancing or eviction will resolve it', (t) => {
  const groups = shortagesAfterRemoval(clusterOf('abcdef', ['abc', 'def'], 600), 'f');
  t.like(groups, [{ address: 'a', neededBytes: 1200, isLasting: false }]);
  t.like(shortagesAfterRemoval(clusterOf('abcd', FOUR_NODES, 300, 'lru'), 'd'), [{ isLasting: false }]);
});

test('the memory forecast for removing a dead node includes the replicas that must still be rebuilt', (t) => {
  const facts = clusterOf('abcd', ['abc', 'ab', 'ac', 'bc'], 300);
  const partitions = facts.partitions.map(({ inSync }) => ({ inSync, target: [...'abc'] }));
  t.like(shortagesAfterRemoval({ ...facts, partitions }, 'd'), [{ neededBytes: 1200, isLasting: true }]);
});
