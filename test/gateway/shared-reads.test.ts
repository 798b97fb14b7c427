/** Sharing the results of expensive reads. */
import test from 'ava';
import { SharedReads } from '../../src/gateway/shared-reads.ts';

test('SharedReads caches a successful read until it expires or is cleared, but never caches an error', async (t) => {
  const expiries: (() => void)[] = [];
  const reads = new SharedReads({ after: (_, run) => ({ cancel: () => undefined, index: expiries.push(run) }) });
  let count = 0;
  const read = (id: string): Promise<number> =>
    reads.share(
      id,
      async () => ++count,
      () => 1,
    );
  t.deepEqual([...(await Promise.all([read('a'), read('a'), read('b')])), await read('a')], [1, 1, 2, 1]);
  expiries[0]?.();
  t.deepEqual([await read('a'), await read('b')], [3, 2]);
  reads.clear();
  await t.throwsAsync(
    reads.share(
      'a',
      () => Promise.reject(new Error('failed')),
      () => 1,
    ),
  );
  t.is(await read('a'), 4);
});
