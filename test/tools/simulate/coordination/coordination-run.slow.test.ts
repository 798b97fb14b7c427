import test from 'ava';
import { runSeed } from '../../../../tools/simulate/scenario/scenario.ts';

test('a simulation with transactions, watches and a write-through store passes and is deterministic', async (t) => {
  const store = { kind: 'local', mode: 'through' } as const;
  const { breach, counters } = await runSeed({ seed: 9, seconds: 15, nodes: 3, store, coordination: true }, true);
  t.is(breach, null);
  const expected = ['transactions', 'transactionConflicts', 'watchEvents', 'mirrorSyncs', 'bankCopiesChecked'] as const;
  t.deepEqual(
    expected.filter((name) => counters.happened[name] === 0),
    [],
  );
});
