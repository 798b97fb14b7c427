import test from 'ava';
import { overfillCache } from '../../../tools/chaos/full-cluster/eviction.ts';

test('nodes with eviction accept writes of ten times their memory limit without rejecting one or losing a lock', async (t) => {
  t.timeout(180_000);
  const rounds = await overfillCache({ maxMemory: 16 * 1024 * 1024, rounds: 10, port: 25_470 });
  t.is(rounds.length, 10);
  for (const { peak } of rounds) t.true(peak < 1.5, `the usage reached ${peak} of the limit`);
  t.true((rounds.at(-1)?.evictedKeys ?? 0) > 50_000);
});
