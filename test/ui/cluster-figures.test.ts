/** The calculations behind the charts and the partition map. */
import test from 'ava';
import type { NodeDocument, NodeReport, PartitionDocument } from '../../src/documents/status-json.ts';
import { extendHistory, HISTORY_MS, hasAllPrimaries, NO_HISTORY, type Sample } from '../../src/ui/cluster/history.ts';
import { problemOf } from '../../src/ui/cluster/quota-problem.ts';
import { trackPlacements } from '../../src/ui/cluster/replica-roles.ts';

function node(
  address: string,
  uptimeMs: number,
  reads: number,
  counts = [0, 0, 0],
  incarnation = 'first',
): NodeDocument {
  const histogram = { boundsMs: [10, 20], counts };
  const counters = { reads, writes: 0, lockRequests: 0, errors: 0, latency: histogram, lockWaits: histogram };
  const memory = { usedBytes: 0, maxBytes: 0, state: null, eviction: 'none' };
  return {
    ...{
      address,
      zone: '',
      role: 'data',
      state: 'up',
      isCommander: false,
      isVoter: true,
      aside: null,
      roundTripMs: null,
    },
    partitions: { primary: 1, inSync: 2, catchingUp: 0 },
    report: {
      version: '',
      incarnation,
      uptimeMs,
      memory,
      store: null,
      heldKeys: 0,
      primaries: 1,
      keys: 0,
      locks: 3,
      waiters: 0,
      clients: 0,
      counters,
    },
  };
}

/** Returns the samples of a cluster with two partitions, after each of `polls` has arrived. */
function samplesOf(...polls: [atMs: number, ...nodes: NodeDocument[]][]): readonly Sample[] {
  const partitions = { total: 2, writable: 2, underReplicated: 0, unavailable: 0, lost: 0 };
  return polls.reduce((history, [atMs, ...nodes]) => extendHistory(history, { nodes, partitions }, atMs), NO_HISTORY)
    .samples;
}

test('the charts compute cluster-wide rates and latency percentiles from the counters of all nodes', (t) => {
  const samples = samplesOf(
    [0, node('a', 1000, 500, [900, 0, 0]), node('b', 7000, 0)],
    [1000, node('a', 2000, 600, [925, 0, 0]), node('b', 9000, 100, [0, 50, 25])],
  );
  t.like(samples[0], { reads: undefined, latencyP50: undefined, locks: 6 });
  t.like(samples[1], { reads: 150, latencyP50: 15, latencyP99: 20 });
});

test('a node that disappears or restarts causes no false spike or drop in the charts', (t) => {
  const samples = samplesOf(
    [0, node('a', 0, 0), node('b', 0, 9000)],
    [1000, node('a', 1000, 10), { ...node('b', 0, 0), report: null }],
    [2000, node('a', 2000, 20), node('b', 2000, 9900)],
    [3000, node('a', 3000, 30), node('b', 2500, 5, [0, 0, 0], 'second')],
  );
  t.deepEqual(
    samples.map(({ reads }) => reads),
    [undefined, 10, 10, 10],
  );
  t.deepEqual(
    samples.map(({ locks }) => locks),
    [6, undefined, 6, 6],
  );
});

test('the chart history ignores duplicate samples, shows a gap when polling pauses and drops old samples', (t) => {
  const at = (ms: number): [number, NodeDocument] => [ms, node('a', ms, ms)];
  t.is(samplesOf(at(0), [300, node('a', 0, 0)]).length, 1);
  t.deepEqual(
    samplesOf(at(0), at(1000), at(60_000)).map(({ reads }) => reads),
    [undefined, 1000, undefined, undefined],
  );
  t.is(samplesOf(at(0), at(HISTORY_MS + 1)).length, 1);
});

test('after a failover, the partition map highlights only the nodes whose role changed', (t) => {
  const common = {
    partition: 7,
    state: 'ok',
    version: 1,
    epoch: 1,
    eligible: [],
    target: [],
    catchingUp: [],
    lost: null,
  } as const;
  const before: PartitionDocument = { ...common, primary: 'a', inSync: ['a', 'b', 'c'], missing: [] };
  const after: PartitionDocument = { ...common, primary: 'b', inSync: ['b', 'c'], missing: ['a'], catchingUp: ['d'] };
  const first = trackPlacements(new Map(), [before], 1);
  t.is(first.get(7)?.changedAtMs.size, 0);
  const placement = trackPlacements(trackPlacements(first, [after], 2), [after], 3).get(7);
  t.deepEqual(Object.fromEntries(placement?.roles ?? []), {
    a: 'missing',
    b: 'primary',
    c: 'in-sync',
    d: 'catching-up',
  });
  t.deepEqual(Object.fromEntries(placement?.changedAtMs ?? []), { a: 2, b: 2, d: 2 });
});

test('the totals count as incomplete if a partition is in no report, although the cluster map has its primary', (t) => {
  const partitions = { total: 2, writable: 2, underReplicated: 0, unavailable: 0, lost: 0 };
  const [a, b] = [node('a', 0, 0), node('b', 0, 0)];
  t.true(hasAllPrimaries({ nodes: [a, b], partitions }));
  t.false(hasAllPrimaries({ nodes: [a, { ...b, report: { ...(b.report as NodeReport), primaries: 0 } }], partitions }));
});

test('a quota gets a badge if it rejects writes or soon will, but not for keys that it can evict', (t) => {
  const quota = { prefix: '', node: 'a', quotaBytes: 100, usedBytes: 99, evictedKeys: 0, rejectedWrites: 7 };
  const labelOf = (unevictableBytes: number, hasRecentRejection = false): string | undefined =>
    problemOf({ ...quota, unevictableBytes, hasRecentRejection })?.label;
  t.deepEqual(
    [labelOf(0), labelOf(84), labelOf(85), labelOf(99), labelOf(50, true)],
    [undefined, undefined, 'nearly full', 'full', 'writes rejected'],
  );
});
