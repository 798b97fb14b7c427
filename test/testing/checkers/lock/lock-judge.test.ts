/** The checker accepts every history of a correct lock service, and rejects a history that breaks mutual exclusion. */

import test from 'ava';
import { KeyvalError } from '../../../../src/errors.ts';
import { judgeHistory } from '../../../../src/testing/checkers/index.ts';
import fc from '../../../helpers/fast-check.ts';
import { generateLockHistory, type LockGeneratorOptions } from '../support/generated-locks.ts';
import { linesOf } from '../support/lines.ts';

const options: fc.Arbitrary<LockGeneratorOptions> = fc.record({
  seed: fc.nat(),
  operations: fc.integer({ min: 1, max: 300 }),
  sessions: fc.constantFrom(1, 2, 5, 12),
  locks: fc.constantFrom(1, 2, 5),
  lostShare: fc.constantFrom(0, 0.05, 0.3),
});

test('the checker accepts random histories of a correct lock service', async (t) => {
  const property = fc.property(options, (generated) => {
    const { verdict, violations } = judgeHistory(linesOf(generateLockHistory(generated)));
    t.is(verdict, 'linearizable', violations[0]?.why);
  });
  await fc.assert(property, { numRuns: 300 });
});

test('the checker rejects a history in which a lock is granted while another session holds it', (t) => {
  const history = generateLockHistory({ seed: 3, operations: 200, sessions: 5, locks: 1, lostShare: 0 });
  const refused = history.findIndex(({ f, o }) => f === 'acquire' && (o as { got: boolean }).got === false);
  const changed = history.with(refused, {
    ...(history[refused] as (typeof history)[0]),
    o: { got: true, token: 1000 },
  });
  t.is(judgeHistory(linesOf(changed)).verdict, 'violation');
});

test('the checker rejects a history as malformed if an acquire has no lease duration', (t) => {
  const lines = linesOf([{ f: 'acquire', a: { s: 's' }, call: 0, ret: 1, o: { got: true, token: 1 } }]);
  t.throws(() => judgeHistory(lines), {
    instanceOf: KeyvalError,
    code: 'KV_USAGE',
    message: /line 2: the acquire has no "ttl"/,
  });
});
