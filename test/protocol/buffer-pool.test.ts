import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { POOLED_BYTES_MIN, returnBuffer, takeBuffer } from '../../src/protocol/buffer-pool.ts';

test.serial('takeBuffer rounds the requested size up to a power of two, with a minimum size', (t) => {
  t.deepEqual(
    [0, 1, POOLED_BYTES_MIN, POOLED_BYTES_MIN + 1, 5_000_000].map((bytes) => takeBuffer(bytes).length),
    [POOLED_BYTES_MIN, POOLED_BYTES_MIN, POOLED_BYTES_MIN, 2 * POOLED_BYTES_MIN, 8_388_608],
  );
});

test.serial('the pool reuses a returned buffer, but does not hand it out twice', (t) => {
  const buffer = takeBuffer(100_000);
  returnBuffer(buffer);
  t.is(takeBuffer(100_000), buffer);
  t.not(takeBuffer(100_000), buffer);
});

test.serial('the pool retains at most three 1 MiB buffers, and reuses larger ones up to 8 MiB', (t) => {
  const many = Array.from({ length: 100 }, () => takeBuffer(1024 * 1024));
  for (const buffer of many) returnBuffer(buffer);
  const again = Array.from({ length: 100 }, () => takeBuffer(1024 * 1024));
  t.is(again.filter((buffer) => many.includes(buffer)).length, 3);
  for (const mib of [2, 8, 16]) {
    const large = takeBuffer(mib * 1024 * 1024);
    returnBuffer(large);
    t.is(takeBuffer(large.length) === large, mib <= 8);
    t.false(takeBuffer(large.length) === large);
  }
});

test.serial('the pool does not prevent the collection of a buffer above 1 MiB', async (t) => {
  setFlagsFromString('--expose-gc');
  const large = new WeakRef(takeBuffer(2 * 1024 * 1024));
  returnBuffer(large.deref() as Uint8Array);
  await setImmediate();
  runInNewContext('gc')();
  t.true(large.deref() === undefined);
});

test.serial('returnBuffer throws for a buffer that did not come from the pool', (t) => {
  t.throws(() => returnBuffer(new Uint8Array(100)), { message: /must come from takeBuffer/ });
});
