/**
 * Tests leases under node and client faults. In every seed, clocks run up to a twelfth fast or
 * slow.
 */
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

test('L3: the locks of a crashed client are freed in time, even if nodes pause repeatedly', async (t) => {
  t.deepEqual(await breaches({ seeds: [7, 12, 21], seconds: 40, kinds: ['stutterNode', 'crashClient'] }), []);
});

test('L4: a lock is not granted again while a disconnected holder still considers its lease valid', async (t) => {
  t.deepEqual(await breaches({ seeds: [17, 18], seconds: 60, kinds: ['cutClient'] }), []);
});
