import test from 'ava';
import { runScenario } from '../../../../tools/simulate/scenario/scenario.ts';

test.serial('H10: under faults, all initial members can be replaced by nodes with new addresses', async (t) => {
  const { breach, counters } = await runScenario({ seed: 1, drill: 'replace', nodes: 3, seconds: 10 });
  t.is(breach, null);
  t.like(counters.happened, { machinesAdded: 3, joins: 3, clustersReplaced: 1 });
  t.true(counters.faultCount > 0);
});

test.serial('H15: writes continue while each of three zones fails in turn', async (t) => {
  const { breach, counters } = await runScenario({ seed: 4, drill: 'zones', nodes: 6 });
  t.is(breach, null);
  t.is(counters.happened.zonesFailed, 3);
});

test.serial(
  'a cluster whose nodes run different versions can be expanded and upgraded, and recovers from a lost node',
  async (t) => {
    const { breach, counters } = await runScenario({ seed: 1, drill: 'upgrade', nodes: 3 });
    t.is(breach, null);
    t.like(counters.happened, { mixedStarts: 3, machinesLost: 1 });
  },
);

test.serial(
  'H1: a 12-node cluster re-replicates automatically after losing its Raft leader and another node',
  async (t) => {
    const { breach, counters, figures } = await runScenario({ seed: 1, drill: 'size', nodes: 12 });
    t.is(breach, null);
    t.true(counters.happened.placesHealed > 0);
    t.regex(figures.join('\n'), /an idle node of 12 gets ([6-9]|1[01])\d frames per second/);
  },
);
