import test from 'ava';
import { Contention, type ContentionParts } from '../../../src/client/transactions/contention.ts';
import { ATOMIC_LIMITS, BULK_LIMITS } from '../../../src/protocol/atomic-codec.ts';

test('a transaction remembers only as many keys from its conflicts as its own limits allow', (t) => {
  const counts = [{}, { limits: BULK_LIMITS }].map((own) => {
    const contention = new Contention({ ports: { clock: { monotonicMs: () => 0 } }, ...own } as ContentionParts);
    for (const prefix of 'abc') {
      const readKeys = Array.from({ length: ATOMIC_LIMITS.operations }, (_, at) => `${prefix}${at}`);
      contention.record({ changedKey: `${prefix}0`, readKeys, writtenKeys: readKeys });
    }
    return contention.contendedKeys.size;
  });
  t.deepEqual(counts, [ATOMIC_LIMITS.operations, BULK_LIMITS.operations]);
});
