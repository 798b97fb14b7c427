/** Tests the statistics, fault plan and pass criteria of the chaos report. */
import test from 'ava';
import { Prng } from '../../../src/base/prng.ts';
import { planFaults } from '../../../tools/chaos/faults.ts';
import { evenKeys } from '../../../tools/chaos/generation.ts';
import type { Incident } from '../../../tools/chaos/injector.ts';
import type { LoadEnd } from '../../../tools/chaos/load.ts';
import { type FaultsReport, faultsOutcome } from '../../../tools/chaos/report.ts';
import { Sightings } from '../../../tools/chaos/sightings.ts';
import { partitionOfKey } from '../../../tools/chaos/watch.ts';
import { percentile, percentilesOf, tableText } from '../../../tools/figures.ts';
import { dataKey } from '../../../tools/loadgen/operations.ts';

test('percentiles use the nearest rank and sort Infinity last', (t) => {
  const numbers = Array.from({ length: 100 }, (_, index) => 100 - index);
  t.deepEqual(percentilesOf(numbers), { count: 100, p50: 50, p99: 99, max: 100 });
  t.is(percentile([7], 1), 7);
  t.is(percentile([3, Number.POSITIVE_INFINITY, 1], 50), 3);
  t.is(percentile([3, Number.POSITIVE_INFINITY, 1], 99), Number.POSITIVE_INFINITY);
  t.true(Number.isNaN(percentile([], 50)));
});

test('the measured time to the first successful request ignores requests that were sent before measuring began', (t) => {
  const sightings = Sightings.forPartitions(4);
  sightings.succeeded(2, 10, 20);
  sightings.mark(100);
  t.is(sightings.firstSuccessNs(2), null);
  sightings.succeeded(2, 90, 110);
  t.is(sightings.firstSuccessNs(2), null);
  sightings.succeeded(2, 150, 700);
  sightings.succeeded(2, 160, 800);
  t.is(sightings.firstSuccessNs(2), 600);
  t.is(sightings.firstSuccessNs(3), null);
  t.deepEqual(sightings.seen, [2]);
  sightings.mark(1000);
  t.is(sightings.firstSuccessNs(2), null);
});

test('the measured longest gap between successful requests includes the time since the last success', (t) => {
  const sightings = Sightings.forPartitions(2);
  sightings.succeeded(1, 0, 10);
  sightings.mark(500);
  sightings.succeeded(1, 500, 600);
  sightings.succeeded(1, 600, 900);
  sightings.succeeded(1, 900, 950);
  t.is(sightings.longestGap(1, 1000).ns, 300);
  t.is(sightings.longestGap(1, 2000).ns, 1050);
  t.is(sightings.longestGap(0, 2000).ns, 1500);
  t.deepEqual(sightings.longestGap(1, 1000), { ns: 300, endNs: 400 });
  t.deepEqual(sightings.longestGap(1, 2000), { ns: 1050, endNs: 1500 });
});

test('request counts recorded by a worker thread are visible to the main thread through shared memory', (t) => {
  const main = Sightings.forPartitions(8);
  const thread = new Sightings(main.buffer);
  t.is(thread.partitions, 8);
  thread.succeeded(7, 1, 2);
  thread.failed(true);
  thread.failed(false);
  thread.failed(false);
  t.deepEqual(main.totals, { succeeded: 1, refused: 2, unknown: 1 });
});

test('a fault plan contains the requested faults and is deterministic for a seed', (t) => {
  const counts = { kills: 100, pauses: 30, partitions: 30, nuisances: 2 };
  const plan = planFaults(counts, new Prng(5));
  const number = (pattern: RegExp): number => plan.filter(({ kind }) => pattern.test(kind)).length;
  t.is(number(/^kill/), 100);
  t.is(number(/^pause/), 30);
  t.is(number(/partition|cut off/), 30);
  t.deepEqual([number(/delay/), number(/clog/), number(/reset/)], [2, 2, 2]);
  t.true(number(/kill of the commander/) > 10);
  t.true(number(/one-way/) > 0 && number(/full/) > 0);
  for (const { kind, lastsMs } of plan) if (kind === 'pause') t.true(lastsMs >= 700 && lastsMs <= 5000);
  t.deepEqual(planFaults(counts, new Prng(5)), plan);
  t.notDeepEqual(planFaults(counts, new Prng(6)), plan);
});

const incident: Incident = {
  kind: 'kill of a primary',
  node: '127.0.1.11:1',
  primaryOf: 2,
  hitCommander: false,
  forgot: false,
  failoversMs: [],
  longestGapMs: 0,
  longestGapAt: { partition: 0, endMs: 0 },
  unknown: 0,
  blocker: null,
};

const end: LoadEnd = {
  unread: 0,
  histories: ['h-1'],
  errors: [],
  totals: { succeeded: 940, refused: 10, unknown: 50 },
  seconds: 1,
};

const good: FaultsReport = {
  planned: 1,
  incidents: [{ ...incident, failoversMs: [500, 700] }],
  end,
  judgements: [{ history: 'h-1', verdict: 'linearizable', violations: [] }],
  complaints: [],
};

test('the chaos report groups faults by kind, and failovers by whether the Raft leader was killed', (t) => {
  const incidents: Incident[] = [
    { ...incident, kind: 'pause', primaryOf: 0 },
    { ...incident, failoversMs: [500, 700], longestGapMs: 10, unknown: 1 },
    { ...incident, failoversMs: [600], longestGapMs: 30, unknown: 2, blocker: 'x' },
    { ...incident, hitCommander: true, failoversMs: [900, Number.POSITIVE_INFINITY] },
  ];
  const rows = faultsOutcome({ ...good, incidents })
    .text.split('\n')
    .map((line) => line.split(/ {3,}/));
  const row = (what: string): string[] | undefined => rows.find(([first]) => first === what)?.slice(1);
  t.deepEqual(row('kill of a primary'), ['3', '3', '1', '10', '30', '3', '1']);
  t.deepEqual(row('pause'), ['1', '0', '0', '0', '0', '0', '0']);
  t.deepEqual(row('a primary, not the commander'), ['2', '3', '600', '700', '600', '700', '700']);
  t.is(row('a primary that is the commander')?.at(-1), 'never');
});

test('a chaos run fails on lost data, consistency violations, node errors or too many requests with unknown outcome', (t) => {
  t.deepEqual(faultsOutcome(good).failures, []);
  const failures = (change: Partial<FaultsReport>): number => faultsOutcome({ ...good, ...change }).failures.length;
  t.is(failures({ end: { ...end, unread: 1 } }), 1);
  t.is(failures({ end: { ...end, totals: { succeeded: 940, refused: 9, unknown: 51 } } }), 1);
  t.is(failures({ end: { ...end, totals: { succeeded: 0, refused: 1000, unknown: 0 } } }), 1);
  t.is(failures({ judgements: [] }), 1);
  t.is(failures({ planned: 2 }), 0, 'a planned fault may be skipped for lack of time');
  t.is(failures({ incidents: [] }), 1);
  t.is(failures({ incidents: [{ ...incident, blocker: 'a node is down' }] }), 1);
  t.is(failures({ complaints: ['uncaught'] }), 1);
  t.is(failures({ judgements: [{ history: 'h-1', verdict: 'undecided', violations: ['h-1: undecided'] }] }), 1);
  t.is(failures({ judgements: [{ history: 'h-1', verdict: 'violation', violations: ['register k: stale'] }] }), 1);
});

test('evenKeys spreads keys so that the key counts of any two partitions differ by at most one', (t) => {
  const chosen = evenKeys(1000, 200, 64);
  t.is(new Set(chosen).size, 200);
  t.true(Math.min(...chosen) >= 1000);
  const counts = new Array(64).fill(0);
  for (const index of chosen) counts[partitionOfKey(dataKey(index), 64)] += 1;
  t.deepEqual([Math.min(...counts), Math.max(...counts)], [3, 4]);
  t.is(evenKeys(0, 5, 64).length, 5);
});

test('tableText aligns the columns', (t) => {
  t.is(
    tableText(
      ['name', 'n'],
      [
        ['a', '10'],
        ['longer', '7'],
      ],
    ),
    'name      n\na        10\nlonger    7',
  );
});
