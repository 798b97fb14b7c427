/** Leases under the faults that try them: clocks of nodes and clients run up to a twelfth fast or slow in every seed. */
import test from 'ava';
import type { FaultKind } from '../../../../src/testing/cluster/faults.ts';
import { runScenario } from '../../../../tools/simulate/scenario/scenario.ts';

interface Tried {
  readonly seeds: readonly number[];
  readonly seconds: number;
  readonly kinds: readonly FaultKind[];
}

async function breaches({ seeds, seconds, kinds }: Tried): Promise<string[]> {
  const found: string[] = [];
  for (const seed of seeds) {
    const { breach } = await runScenario({ seed, seconds, kinds });
    if (breach !== null) found.push(`${seed}: ${breach.rule}: ${breach.text}`);
  }
  return found;
}

test('L3: what a dead client held is free in time, however nodes stutter', async (t) => {
  t.deepEqual(await breaches({ seeds: [7, 12, 21], seconds: 40, kinds: ['stutterNode', 'crashClient'] }), []);
});

test('L4: nobody is let in while a client that is cut off believes in its lock, by whatever clock', async (t) => {
  t.deepEqual(await breaches({ seeds: [17, 18], seconds: 60, kinds: ['cutClient'] }), []);
});
