/** Tests when `npm run incidents` considers a cluster normal, and which stories may lose keys. */
import test from 'ava';
import { mayLoseKeys, type NodeView, problemsOf, type View } from '../../../tools/incidents/story/normal.ts';
import { drawStory, type Outage, type Story } from '../../../tools/incidents/story/story.ts';

function nodeOf(name: string): NodeView {
  return { name, zone: name.charAt(0), isWitness: name === 'w', unready: null, usedBytes: 700, limitBytes: 1000 };
}

const NORMAL: View = {
  nodes: ['a1', 'a2', 'b1', 'w'].map(nodeOf),
  partitions: [{ assigned: ['a1', 'b1'], inSync: ['b1', 'a1'] }],
  placementVersion: 5,
  copiedBytes: 100,
  failedCalls: 3,
  hasOverdueWrite: false,
};

function brokenRules(change: Partial<View>, replicas = 2): string[] {
  const baseline = { fullestShare: 0.7, partitionBytes: 100 };
  return problemsOf({ ...NORMAL, ...change }, NORMAL, replicas, baseline).map(({ rule }) => rule);
}

function withFirstNode(change: Partial<NodeView>): Partial<View> {
  return { nodes: NORMAL.nodes.with(0, { ...nodeOf('a1'), ...change }) };
}

function withPartition(assigned: string[], inSync: string[] = assigned): Partial<View> {
  return { partitions: [{ assigned, inSync }] };
}

test('a cluster is normal despite earlier failures and copies', (t) => {
  t.deepEqual(brokenRules({}), []);
});

test('a cluster is not normal while a node is not ready, writes fail or hang, or anything moves', (t) => {
  t.deepEqual(brokenRules(withFirstNode({ unready: 'it is not running' })), ['ready']);
  t.deepEqual(brokenRules({ failedCalls: 4 }), ['writes']);
  t.deepEqual(brokenRules({ hasOverdueWrite: true }), ['writes']);
  t.deepEqual(brokenRules({ placementVersion: 6 }), ['movement']);
  t.deepEqual(brokenRules({ copiedBytes: 101 }), ['movement']);
});

test('a partition needs exactly its assigned replicas in sync, in all zones', (t) => {
  t.deepEqual(brokenRules(withPartition(['a1', 'b1'], ['a1'])), ['replicas', 'zones']);
  t.deepEqual(brokenRules(withPartition(['a1', 'b1'], ['a1', 'a2', 'b1'])), ['replicas']);
  t.deepEqual(brokenRules(withPartition(['a1', 'a2'])), ['zones']);
  t.deepEqual(brokenRules({}, 3), ['replicas']);
});

test('a partition needs no more replicas than there are data nodes', (t) => {
  t.deepEqual(brokenRules(withPartition(['a1', 'a2', 'b1']), 5), []);
});

test('a node may exceed the share of the previously fullest node by one partition', (t) => {
  t.deepEqual(brokenRules(withFirstNode({ usedBytes: 800 })), []);
  t.deepEqual(brokenRules(withFirstNode({ usedBytes: 820 })), ['memory']);
  t.deepEqual(brokenRules(withFirstNode({ limitBytes: 750 })), ['memory']);
});

function storyOf(outage: Outage, seconds: number, change: Partial<Story>): Story {
  const events = [{ type: 'node', victim: 0, outage, seconds }] as const;
  return { ...drawStory(1), layout: '---', eviction: 'none', memory: 80, store: null, events, ...change };
}

test('a cache may evict keys only if it is full or may have to hold additional replicas', (t) => {
  t.false(mayLoseKeys(storyOf('wipe', 90, {})));
  t.false(mayLoseKeys(storyOf('kill', 8, { eviction: 'lru' })));
  t.true(mayLoseKeys(storyOf('kill', 15, { eviction: 'lru' })));
  t.true(mayLoseKeys(storyOf('kill', 8, { eviction: 'lru', memory: 'full' })));
});

test('a single node may lose keys only if its process ends before a store has them', (t) => {
  const mayLose = (outage: Outage, mode?: 'behind' | 'through'): boolean =>
    mayLoseKeys(storyOf(outage, 4, { layout: '-', store: mode ? { kind: 'local', mode } : null }));
  t.deepEqual([mayLose('pause'), mayLose('stop'), mayLose('kill')], [false, true, true]);
  t.deepEqual([mayLose('stop', 'behind'), mayLose('kill', 'behind'), mayLose('kill', 'through')], [false, true, false]);
});
