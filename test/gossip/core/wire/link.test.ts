import test from 'ava';
import { Link } from '../../../../src/gossip/core/wire/link.ts';
import fc from '../../../helpers/fast-check.ts';

test('V4: replay protection rejects a datagram whose sequence number is repeated or at least 1,024 behind', async (t) => {
  const step = fc.oneof(fc.integer({ min: -3, max: 3 }), fc.constantFrom(-1024, -1023, 1023, 1024, 2 ** 40));
  for (const steps of await fc.sample(fc.array(step, { size: 'medium' }), { seed: 4, numRuns: 100 })) {
    const link = new Link({ id: 1, nonce: 2, cookie: 3 }, '10.0.0.1:8000', true, null);
    const seen = new Set([0]);
    for (const by of steps) {
      const highest = Math.max(...seen);
      const counter = Math.max(0, highest + by);
      t.is(link.admit(counter), !seen.has(counter) && highest - counter < 1024);
      seen.add(counter);
    }
  }
});
