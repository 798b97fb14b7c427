import test from 'ava';
import { shortagesDuringRemoval } from '../../../src/cli/cluster/removal-memory.ts';
import { lastingShortages, type MemoryInfo } from '../../../src/client/admin/memory-forecast.ts';

/** Returns a cluster whose nodes are named by letters and have a limit of 1,000 bytes. Each target is one partition. */
function clusterOf(names: string, targets: readonly string[], replicaBytes: number, eviction = 'none'): MemoryInfo {
  const replicasOf = (name: string): number => targets.filter((target) => target.includes(name)).length;
  return {
    members: [...names].map((address, slot) => ({
      address,
      slot,
      zone: '',
      role: 'data',
      health: 'up',
      replicas: replicasOf(address),
      leavesWith: null,
    })),
    partitions: targets.map((target) => ({ target: [...target], inSync: [...target] })),
    memory: new Map(
      [...names].map((name) => [name, { usedBytes: replicasOf(name) * replicaBytes, maxBytes: 1000, eviction }]),
    ),
  };
}

const FOUR_NODES = ['abc', 'abd', 'acd', 'bcd'];

test('the memory forecast predicts that removing one of four nodes, each 90 % full, makes the other three run out of memory', (t) => {
  t.deepEqual(
    lastingShortages(clusterOf('abcd', FOUR_NODES, 300), { removed: 'd' }),
    [...'abc'].map((address) => ({ address, neededBytes: 1200, maxBytes: 1000 })),
  );
});

test('the forecast for removing a node shows no memory shortage if its replicas fit on the remaining nodes', (t) => {
  t.deepEqual(shortagesDuringRemoval(clusterOf('abcd', FOUR_NODES, 240), 'd'), []);
  t.deepEqual(shortagesDuringRemoval(clusterOf('abc', ['abc'], 1000), 'c'), []);
});

test('the memory forecast for replacing a node depends only on the memory limit of the new node', (t) => {
  const facts = clusterOf('abcde', FOUR_NODES, 300);
  t.deepEqual(shortagesDuringRemoval(facts, 'd', 'e'), []);
  const memory = new Map([...facts.memory, ['e', { usedBytes: 0, maxBytes: 800, eviction: 'none' }]]);
  t.like(shortagesDuringRemoval({ ...facts, memory }, 'd', 'e'), [{ address: 'e', neededBytes: 900 }]);
});

test('a memory shortage that is predicted for a node removal is temporary if rebalancing or eviction will resolve it', (t) => {
  const groups = shortagesDuringRemoval(clusterOf('abcdef', ['abc', 'def'], 600), 'f');
  t.like(groups, [{ address: 'a', neededBytes: 1200 }]);
  t.like(shortagesDuringRemoval(clusterOf('abcd', FOUR_NODES, 300, 'lru'), 'd'), [{ address: 'a' }]);
  t.deepEqual(lastingShortages(clusterOf('abcd', FOUR_NODES, 300, 'lru'), { removed: 'd' }), []);
  const targets = ['abc', 'def'].flatMap((target) => Array(5).fill(target));
  t.deepEqual(lastingShortages(clusterOf('abcdef', targets, 160), { removed: 'f' }), []);
});

test('the memory forecast for removing a dead node includes the replicas that must still be rebuilt', (t) => {
  const facts = clusterOf('abcd', ['abc', 'ab', 'ac', 'bc'], 300);
  const partitions = facts.partitions.map(({ inSync }) => ({ inSync, target: [...'abc'] }));
  t.like(shortagesDuringRemoval({ ...facts, partitions }, 'd'), [{ neededBytes: 1200 }]);
});

test('the memory forecast assigns all replicas of a zone to its last node', (t) => {
  const info = clusterOf(
    'abcdef',
    ['abc', 'def'].flatMap((target) => Array(5).fill(target)),
    120,
  );
  const members = info.members.map((member) => ({ ...member, zone: `${member.slot % 3}` }));
  t.deepEqual(lastingShortages({ ...info, members }, { removed: 'f' }), [
    { address: 'c', neededBytes: 1200, maxBytes: 1000 },
  ]);
});

test('the memory forecast includes a removal that is still in progress', (t) => {
  const info = clusterOf('abcde', ['abc', 'bcd', 'cde', 'dea', 'eab'], 220);
  t.deepEqual(lastingShortages(info, { removed: 'd' }), []);
  const members = info.members.map((member) => ({ ...member, leavesWith: member.address === 'e' ? 3 : null }));
  t.is(lastingShortages({ ...info, members }, { removed: 'd' }).length, 3);
});
