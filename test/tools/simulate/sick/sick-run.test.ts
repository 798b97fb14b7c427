import test from 'ava';
import { runScenario } from '../../../../tools/simulate/scenario/scenario.ts';
import { type Call, gapMsOf } from '../../../../tools/simulate/sick/timed-calls.ts';

test.serial(
  'H28: a late primary that is also the commander is set aside without a failed call, and returns',
  async (t) => {
    const sick = { kind: 'delay', size: 500, role: 'both', hasKill: false, callsPerSecond: 20 } as const;
    const { breach, figures } = await runScenario({ seed: 1, seconds: 12, kinds: [], sick });
    t.is(breach, null);
    t.regex(figures.join(), /set aside .* 0 of 240 calls failed/);
  },
);

test('a gap lasts until the same partition completes a call of the same kind', (t) => {
  const failed: Call = { kind: 'put', partition: 0, startMs: 10, doneMs: Number.POSITIVE_INFINITY, error: 'timeout' };
  const served: Call = { ...failed, startMs: 20, doneMs: 21, error: null };
  const calls: Call[] = [failed, { ...served, kind: 'get' }, { ...served, partition: 1 }];
  t.is(gapMsOf(calls), Number.POSITIVE_INFINITY);
  t.is(gapMsOf([...calls, { ...served, startMs: 500, doneMs: 510 }]), 500);
});
