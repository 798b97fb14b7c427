/** Tests the parts of the microbenchmark that need no process: keys, code paths and GC pauses. */
import test from 'ava';
import { GcWatch } from '../../../../tools/bench/gc-watch.ts';
import { KEY_BYTES, keysOf, scattered } from '../../../../tools/bench/micro/keyspace.ts';
import { check, pathGroups, pathsOf } from '../../../../tools/bench/micro/paths.ts';

test('generated benchmark keys are distinct and consist of 16 hex digits', (t) => {
  const bytes = Buffer.from(keysOf(Uint32Array.from({ length: 20_000 }, (_, i) => i)));
  const keys = Array.from({ length: 20_000 }, (_, i) => bytes.toString('latin1', i * KEY_BYTES, (i + 1) * KEY_BYTES));
  t.is(new Set(keys).size, 20_000);
  t.true(keys.every((key) => /^[0-9a-f]{16}$/.test(key)));
});

test('scattered(count, limit) returns numbers below `limit` that cover almost the entire range', (t) => {
  const numbers = scattered(10_000, 1000);
  t.true(numbers.every((number) => number < 1000));
  t.true(new Set(numbers).size > 990);
});

for (const group of pathGroups) {
  test(`every microbenchmark in the group '${group}' can run repeatedly without failing its result check`, (t) => {
    const paths = pathsOf(group, 100);
    t.true(paths.length >= 2);
    for (const path of paths) for (let call = 0; call < 3; call++) t.notThrows(() => path.run(), path.name);
  });
}

test("the microbenchmarks' check() helper throws if the actual value differs from the expected one", (t) => {
  t.throws(() => check(1, 2, 'frames'), { message: 'frames: 1, not 2' });
});

test('GcWatch records the garbage collection pauses between begin() and end()', async (t) => {
  const watch = new GcWatch();
  watch.begin();
  // A few megabytes of garbage: the young generation is collected more than once.
  let kept: number[] = [];
  for (let i = 0; i < 3000; i++) kept = Array.from({ length: 1000 }, (_, at) => at + i + 0.5);
  const pauses = await watch.end();
  t.is(kept.length, 1000);
  t.true(pauses.count > 0);
  t.true(pauses.medianMs <= pauses.maxMs && pauses.maxMs <= pauses.totalMs);
});
