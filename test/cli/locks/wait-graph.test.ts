/** Tests the edges of the wait-for graph and the detection of cycles in it. */
import test from 'ava';
import { dotText, graphText, incompleteLines } from '../../../src/cli/locks/graph.ts';
import { keyText } from '../../../src/cli/locks/text.ts';
import type { LockHolder, LockInfo, LockWaiter } from '../../../src/client/admin/lock-admin.ts';
import { waitGraph as buildGraph, uncertaintyOf, type WaitGraph } from '../../../src/client/admin/waits/wait-graph.ts';
import type { FullLockModeName } from '../../../src/index.ts';

interface Who {
  readonly name: string;
  readonly flow?: number;
  readonly mode?: FullLockModeName;
}

function holds({ name, flow = 1, mode = 'exclusive' }: Who, token = 1n): LockHolder {
  return {
    session: `session of ${name}`,
    name,
    from: null,
    flow,
    mode,
    label: '',
    token,
    heldMs: 1,
    leaseMs: 1,
    leaseLeftMs: 1,
    delayMs: 0,
    abandonedForMs: null,
  };
}

function waits({ name, flow = 1, mode = 'exclusive' }: Who, converts: bigint | null = null): LockWaiter {
  return { session: `session of ${name}`, name, from: null, flow, mode, label: '', waitedMs: 2000, holds: converts };
}

function lock(key: string, holders: readonly LockHolder[], waiters: readonly LockWaiter[]): LockInfo {
  const counts = { holderCount: holders.length, waiterCount: waiters.length };
  return { key, partition: 0, keyBytes: key.length, holders, waiters, ...counts };
}

function waitGraph(locks: readonly LockInfo[], readMs = 0): WaitGraph {
  return buildGraph(locks, keyText, readMs);
}

function edges(locks: readonly LockInfo[]): string[] {
  return waitGraph(locks).waits.map(({ from, to, key, held }) => `${from.name} ${key} ${to.name} ${held ?? 'ahead'}`);
}

function cycles(locks: readonly LockInfo[]): string[] {
  return waitGraph(locks).cycles.map((cycle) => cycle.map(({ from }) => from.name).join(' '));
}

const [a, b, c, d]: Who[] = [{ name: 'a' }, { name: 'b' }, { name: 'c' }, { name: 'd' }] as [Who, Who, Who, Who];

test('the graph shows a waiter as blocked by incompatible holders and by the waiter ahead of it', (t) => {
  const readers = [holds({ name: 'a', mode: 'protected-read' }), holds({ name: 'b', mode: 'null' })];
  t.deepEqual(edges([lock('k', readers, [waits(c as Who), waits({ name: 'd', mode: 'protected-read' })])]), [
    'c k a protected-read',
    'd k c ahead',
  ]);
  t.is(graphText(waitGraph([])), 'no client is waiting for a lock');
});

test('a holder that requests a stronger lock mode waits for the other holders, not for itself', (t) => {
  const readers = [holds({ name: 'a', mode: 'protected-read' }, 5n), holds({ name: 'b', mode: 'protected-read' }, 6n)];
  const converting = [waits(a as Who, 5n), waits(b as Who, 6n)];
  t.deepEqual(edges([lock('k', readers, converting)]), ['a k b protected-read', 'b k a protected-read']);
  t.deepEqual(cycles([lock('k', readers, converting)]), ['a b']);
});

test('when a client upgrades its lock from `null` mode (which blocks no one), the wait-for graph shows it behind earlier waiters', (t) => {
  const holders = [holds({ name: 'a' }, 5n), holds({ name: 'b', mode: 'null' }, 6n)];
  t.deepEqual(edges([lock('k', holders, [waits(c as Who), waits(b as Who, 6n)])]), [
    'c k a exclusive',
    'b k a exclusive',
    'b k c ahead',
  ]);
});

test('a reported deadlock cycle omits a client that is only queued behind the deadlocked clients', (t) => {
  const locks = [
    lock('x', [holds(a as Who)], [waits(b as Who), waits(c as Who)]),
    lock('y', [holds(b as Who)], [waits(a as Who)]),
  ];
  t.deepEqual(cycles(locks), ['b a']);
  const graph = waitGraph(locks);
  t.is(uncertaintyOf(graph.cycles[0] as never, graph), null);
  const text = graphText(graph);
  t.regex(text, /^WHO +WAITS FOR +LOCK +WANTED +HELD +SINCE +CYCLE\n/);
  t.regex(text, /\nb flow 1 +a flow 1 +x +exclusive +exclusive +2s +1\n/);
  t.regex(text, /\nc flow 1 +b flow 1 +x +exclusive +\(ahead in queue\) +2s +-\n/);
  t.regex(text, /\n\ncycle 1: b flow 1 → x → a flow 1 → y → b flow 1$/);
});

test('two independent deadlocks are listed as two cycles', (t) => {
  const two = [
    lock('1', [holds(a as Who)], [waits(b as Who)]),
    lock('2', [holds(b as Who)], [waits(a as Who)]),
    lock('3', [holds(c as Who)], [waits(d as Who)]),
    lock('4', [holds(d as Who)], [waits(c as Who)]),
  ];
  t.deepEqual(cycles(two), ['b a', 'd c']);
  t.deepEqual(cycles([lock('k', [holds(a as Who)], [waits({ name: 'a', flow: 2 })])]), []);
  t.deepEqual(cycles([lock('k', [holds({ name: 'a', flow: 0 })], [waits({ name: 'a', flow: 0 })])]), []);
  t.deepEqual(cycles([lock('k', [holds(a as Who)], [waits(a as Who)])]), ['a'], 'a flow that waits for itself');
});

test('a deadlock is reported as unconfirmed if each client might be holding one lock and awaiting the other in independent async tasks', (t) => {
  const [e, f] = [
    { name: 'e', flow: 0 },
    { name: 'f', flow: 0 },
  ];
  const graph = waitGraph([lock('x', [holds(e)], [waits(f)]), lock('y', [holds(f)], [waits(e)])]);
  t.is(graph.cycles.length, 1);
  t.regex(uncertaintyOf(graph.cycles[0] as never, graph) ?? '', /outside flows/);
  t.regex(graphText(graph), /cycle 1: f → x → e → y → f \(unconfirmed: /);
});

test('the graph shows `(lock-delay)` as the blocker while a lock is withheld after its holder was lost', (t) => {
  const gone = { ...holds(a as Who), session: '', name: '', abandonedForMs: 5000 };
  t.regex(graphText(waitGraph([lock('k', [gone], [waits(b as Who)])])), /\nb flow 1 +\(lock-delay\) +k /);
});

test('Graphviz output escapes names and draws cycles in red', (t) => {
  const evil = { name: 'a"\\\n' };
  const dot = dotText(
    waitGraph([lock('x', [holds(evil)], [waits(b as Who)]), lock('y', [holds(b as Who)], [waits(evil)])]),
  );
  t.regex(dot, /^digraph locks \{\n {2}rankdir=LR;\n/);
  t.regex(dot, /\n\}\n$/);
  t.regex(dot, / -> [\s\S]* \[label="x: exclusive, 2s", color=red, penwidth=2\];/);
  t.true(dot.includes('[label="a\\"\\\\\\\\\\\\n flow 1", color=red];'), dot);
});

test('the graph for 5,000 waiters on one lock has only O(n) edges and still reveals a deadlock', (t) => {
  const crowd = Array.from({ length: 5000 }, (_, at) => waits({ name: `w${at}` }));
  const graph = waitGraph([lock('k', [holds(a as Who)], crowd)]);
  t.is(graph.waits.length, 9999);
  t.deepEqual(graph.cycles, []);
  const stuck = waitGraph([
    lock('k', [holds(a as Who)], crowd),
    lock('l', [holds({ name: 'w4999' })], [waits(a as Who)]),
    lock('m', [holds({ name: 'w0' })], [waits({ name: 'outside' })]),
  ]);
  t.is(stuck.cycles.length, 1);
});

test('a deadlock among 5,000 readers and 5,000 writers is found with a linear number of edges', (t) => {
  const count = 5000;
  const readers = Array.from({ length: count }, (_, at) => holds({ name: `r${at}`, mode: 'protected-read' }));
  const writers = Array.from({ length: count }, (_, at) => waits({ name: `w${at}` }));
  const graph = waitGraph([
    lock('k', readers, writers),
    lock('l', [holds({ name: 'w4999' })], [waits({ name: 'r4999' })]),
  ]);
  t.is(graph.waits.length, 2 * count + 1);
  t.is(graph.repeatedEdges, (count - 1) * count - 1);
  const text = graphText(graph);
  t.regex(text, /\nw4999 flow 1 +r4999 flow 1 +k +exclusive +protected-read +2s +1\n/);
  t.regex(text, /\ncycle 1: w4999 flow 1 → k → r4999 flow 1 → l → w4999 flow 1$/);
});

test('when two cycles of waiting clients overlap and only one is certain to be a deadlock, the wait-for graph reports that one', (t) => {
  const plain = { name: 'plain', flow: 0 };
  const locks = [
    lock('x', [holds(a as Who)], [waits(plain), waits(b as Who)]),
    lock(
      'y',
      [holds({ name: 'plain', flow: 0, mode: 'protected-read' }), holds({ name: 'b', mode: 'protected-read' })],
      [waits(a as Who)],
    ),
  ];
  t.deepEqual(cycles(locks), ['b a']);
});

test('a deadlock is marked as unconfirmed if one of its locks was granted while the graph was being collected', (t) => {
  const graph = waitGraph([lock('k', [holds(a as Who)], [waits(a as Who)])], 50);
  t.regex(graphText(graph), /cycle 1: .* \(unconfirmed: these locks changed recently/);
});

test('a lock with a truncated waiter list marks the graph as incomplete in every output format', (t) => {
  const locks = [{ ...lock('k', [holds(a as Who)], [waits(b as Who)]), waiterCount: 200 }];
  const found = { locks, matching: 1, truncated: true, silentPartitions: 0, errors: [] };
  t.regex(incompleteLines(found).join(), /^the graph is incomplete .* of 1 lock /);
  t.regex(dotText(waitGraph(locks), false), /label="This graph is incomplete"/);
  t.regex(graphText(waitGraph([]), false), /incomplete/);
});

test('the wait-for graph reports no deadlock for a client that waits for a semaphore if one of its two holders can still proceed', (t) => {
  const mode = 'concurrent-write';
  const holders = ['a', 'b'].map((name) => ({ ...holds({ name, mode }), permits: 1 }));
  const locks = [
    lock('gpu', holders, [{ ...waits({ name: 'c', mode }), permits: 1 }]),
    lock('x', [holds({ name: 'c' })], [waits({ name: 'a' })]),
  ];
  t.deepEqual(edges(locks), [`c gpu a ${mode}`, `c gpu b ${mode}`, 'a x c exclusive']);
  t.deepEqual(cycles(locks), []);
});
