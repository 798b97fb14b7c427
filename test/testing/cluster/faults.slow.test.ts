import test from 'ava';
import { Prng } from '../../../src/base/prng.ts';
import {
  type Fault,
  type FaultKind,
  type FaultPlan,
  faultKinds,
  faultText,
  planFaults,
} from '../../../src/testing/cluster/faults.ts';
import { runScenario } from '../../../tools/simulate/scenario/scenario.ts';

const PLAN: FaultPlan = {
  nodes: 5,
  clients: 3,
  fromMs: 2000,
  untilMs: 60_000,
  crashable: 3,
  kinds: faultKinds,
  least: 5,
  most: 30,
};

function planned(plan: FaultPlan): Fault[] {
  return Array.from({ length: 200 }, (_, seed) => planFaults(new Prng(seed), plan)).flat();
}

test('the fault planner produces every kind of fault within the time window, each with a description', (t) => {
  const faults = planned(PLAN);
  t.deepEqual([...new Set(faults.map(({ kind }) => kind))].sort(), [...faultKinds].sort());
  t.true(faults.every(({ atMs }) => atMs >= PLAN.fromMs && atMs <= PLAN.untilMs));
  t.true(faults.every((fault) => /^\d+\.\d{3} s: \S/.test(faultText(fault, PLAN.nodes))));
});

test('the fault planner destroys the disks of at most a minority of nodes', (t) => {
  for (let seed = 0; seed < 200; seed += 1) {
    for (const nodes of [1, 2, 3, 4, 5]) {
      const faults = planFaults(new Prng(seed), { ...PLAN, nodes, crashable: nodes });
      const lost = faults.filter(({ kind }) => kind === 'wipeDisk' || kind === 'damageDisk');
      t.true(new Set(lost.map(({ target }) => target)).size <= Math.floor((nodes - 1) / 2));
    }
  }
  const faults = planned({ ...PLAN, kinds: ['wipeDisk', 'damageDisk'] });
  const crashes = faults.filter(({ kind }) => kind === 'crashNode').length;
  t.true(crashes > faults.length / 3);
});

const fault = (kind: FaultKind, atMs: number, forMs: number, amount = 0): Fault => {
  return { kind, atMs, forMs, target: 0, peer: -1, amount };
};

test('a simulated cluster violates no invariant when all its nodes are killed twice', async (t) => {
  const faults = [fault('killAll', 2500, 500), fault('killAll', 4500, 300, 1)];
  const { breach, counters, trace } = await runScenario({ seed: 3, seconds: 6, faults, trace: true });
  t.is(breach, null);
  t.is(counters.faults.killAll, 2);
  t.true(trace.some((line) => /all nodes are killed simultaneously/.test(line)));
});

test('a simulated cluster violates no invariant when a node is stopped gracefully and restarted', async (t) => {
  const { breach, counters } = await runScenario({ seed: 3, seconds: 6, faults: [fault('stopNode', 2500, 3000)] });
  t.is(breach, null);
  t.is(counters.happened.plannedStops, 1);
});
