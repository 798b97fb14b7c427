import test from 'ava';
import { KeyvalError } from '../../../../src/errors.ts';
import type { Fault } from '../../../../src/testing/cluster/faults.ts';
import { plannedFaults, runScenario, runSeed } from '../../../../tools/simulate/scenario/scenario.ts';
import { faultsAsText, faultsOfText, shrink } from '../../../../tools/simulate/scenario/shrink.ts';

test('a simulation with faults violates no invariant and gives the same result when its seed is rerun', async (t) => {
  for (const seed of [1, 3]) {
    const { breach, counters } = await runSeed({ seed, seconds: 8 }, true);
    t.is(breach, null);
    t.true(counters.operationCount > 100);
    t.true(counters.faultCount >= 2);
  }
});

test('different seeds produce different simulation runs', async (t) => {
  const [first, second] = await Promise.all([2, 6].map((seed) => runScenario({ seed, seconds: 2 })));
  t.not(first?.hash, second?.hash);
});

test('a simulated cluster without faults logs no warnings or errors', async (t) => {
  const { breach, trace } = await runScenario({ seed: 8, seconds: 33, faults: [], trace: true });
  t.is(breach, null);
  t.deepEqual(
    // Deadlocks between clients are not a problem of the cluster.
    trace.filter((line) => /warn:|error:/.test(line) && !line.includes('deadlock resolved')),
    [],
  );
});

test('replaying a seed produces the same trace and histories', async (t) => {
  const options = { seed: 11, seconds: 4, trace: true } as const;
  const first = await runScenario(options);
  const second = await runScenario(options);
  t.deepEqual(second.trace, first.trace);
  t.deepEqual(second.histories, first.histories);
});

test('a list of faults round-trips through its command-line form', (t) => {
  const planned = plannedFaults({ seed: 5, seconds: 30 });
  const kept = planned.filter((_, index) => index % 2 === 1).map((fault) => ({ ...fault, forMs: fault.forMs + 1 }));
  t.deepEqual(faultsOfText(faultsAsText(kept, planned), planned), kept);
  t.deepEqual(faultsOfText(faultsAsText(planned, planned), planned), planned);
  t.deepEqual(faultsOfText('', planned), []);
  const error = t.throws(() => faultsOfText('0,999', planned), { instanceOf: KeyvalError });
  t.regex(error?.message ?? '', /'999' names none/);
});

test('shrinking a failing simulation leaves only the faults that cause the failure', async (t) => {
  // A majority loses its disks, so the Raft log is lost and the cluster cannot make progress.
  const other: Fault = { kind: 'clockJump', atMs: 1500, forMs: 0, target: 0, peer: -1, amount: 50 };
  const wipe = (target: number): Fault => ({ ...other, kind: 'wipeDisk', atMs: 2500, target });
  const crash = (target: number): Fault => ({ ...other, kind: 'crashNode', atMs: 3000, forMs: 200, target, amount: 0 });
  const faults = [other, wipe(0), wipe(1), { ...other, target: 1 }, crash(0), crash(1), crash(2)];
  const options = { seed: 8, seconds: 6, nodes: 3 };
  const failing = await runSeed({ ...options, faults }, false);
  t.is(failing.breach?.rule, 'progress');
  const { result } = await shrink(failing, options, 16);
  t.is(result.breach?.rule, 'progress');
  t.deepEqual(result.faults.map(({ kind, target }) => `${kind} ${target}`).sort(), [
    'crashNode 0',
    'crashNode 1',
    'wipeDisk 0',
    'wipeDisk 1',
  ]);
});

test('R24: a large put that is rejected and retried violates no invariant (regression, seed 64)', async (t) => {
  const { breach } = await runScenario({ seed: 64, seconds: 6, faults: [] });
  t.is(breach, null);
});

const PLAIN_WORLD = { policies: 'none', waves: 'none', upgrade: 'none', 'stored-version': 'none' };
const HELD_UPGRADE = { upgrade: 'rolling', hold: 'one' };

for (const [seed, title, set] of [
  [100_012_512, 'S8: a commit that ends after its primary has changed is not reported as an outside change'],
  [100_013_905, 'S21: a new replica of a partition that is not serving does not raise completeUntil'],
  [100_020_265, 'H19: a node that was isolated during an upgrade rejoins after its own upgrade', HELD_UPGRADE],
  [100_025_711, 'S21: a slow clock on an outdated replica does not raise completeUntil'],
  [100_025_825, 'S16: an operator can load a shared store after restoring state directories that predate it'],
  [100_026_090, 'S12: a late reply is not checked against the outdated map of a restarted node'],
  [100_028_421, 'a lease may expire while a partition waits for a required replica on a slow network'],
  [100_032_064, "S31: a backup's rescue file includes the rows that the store has rejected"],
  [100_033_062, 'R25: a client finds the cluster after its only node has lost power before joining'],
  [
    100_034_272,
    'S16: the outage drill does not destroy the only current copy while the other stores are stalled',
    { drill: 'outage' },
  ],
  [100_040_598, 'H14: the simulator spares the disk of a voter while only two voters remain'],
  [
    100_040_688,
    'a node replaces the bulk connection to a peer after the control connection has timed out',
    HELD_UPGRADE,
  ],
  [100_040_690, 'R9: partitions that restart empty are replicated again on a network with a round trip of 360 ms'],
  [100_042_168, 'H15: the only node of a zone gets its partitions back although they nearly fill its memory'],
  [100_042_172, 'R19: a distant replica rejoins under steady writes'],
  [
    100_781_020,
    'H19: an upgrade waits until a removed node of the earlier release no longer votes',
    { waves: 'chains', partitions: '4', upgrade: 'rolling', 'stored-version': '7' },
  ],
] as const) {
  test(`${title} (regression, seed ${seed})`, async (t) => {
    t.is((await runScenario({ seed, drawsRun: true, set: { ...PLAIN_WORLD, ...set } })).breach, null);
  });
}
