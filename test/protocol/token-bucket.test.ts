/** C27: the stored token bucket, compared with a model that counts exactly, and the validation of RATE payloads. */
import assert from 'node:assert/strict';
import test from 'ava';
import { BUCKET_BYTES_MAX, isCountable, isRatePayload, TokenBucket } from '../../src/protocol/token-bucket.ts';
import { rateOf } from '../helpers/bodies.ts';
import fc from '../helpers/fast-check.ts';

const size = fc.oneof(fc.integer({ min: 1, max: 12 }), fc.integer({ min: 1, max: 2 ** 25 }));
const shapes = fc.tuple(size, size, size).filter((shape) => isCountable(...shape));
const share = fc.double({ min: 0, max: 1, noNaN: true });
const steps = fc.array(fc.record({ afterMs: fc.nat(9), wait: share, cost: share, blockMs: fc.nat(100) }), {
  size: 'medium',
});

test('a token bucket matches an exact reference implementation even if it is serialized after every call', async (t) => {
  await fc.assert(
    fc.property(shapes, steps, ([capacity, refill, periodMs], calls) => {
      const [full, perMs, perToken] = [BigInt(capacity) * BigInt(periodMs), BigInt(refill), BigInt(periodMs)];
      const value = new Uint8Array(BUCKET_BYTES_MAX);
      let [nowMs, deadlineMs, length, openAtMs, lastWaitMs, level] = [0, 0, 0, 0, 0, full];
      for (const call of calls) {
        const elapsedMs = call.afterMs < 5 ? call.afterMs : Math.round(lastWaitMs * call.wait);
        nowMs += elapsedMs;
        level += BigInt(elapsedMs) * perMs;
        if (level > full) level = full;
        const bucket = new TokenBucket().reset(capacity, refill, periodMs);
        if (length > 0) assert.ok(bucket.read(value, 0, length, deadlineMs - nowMs));
        const cost = Math.max(1, Math.round(capacity * call.cost));
        const lacking = BigInt(cost) * perToken - level;
        lastWaitMs = Math.max(0, openAtMs - nowMs, Number((lacking + perMs - 1n) / perMs));
        assert.equal(bucket.waitMs(cost), lastWaitMs);
        assert.equal(bucket.remaining, openAtMs > nowMs ? 0 : Math.max(0, Number(level / perToken)));
        if (call.blockMs > 0 && call.blockMs < 10) {
          bucket.block(call.blockMs);
          openAtMs = Math.max(openAtMs, nowMs + call.blockMs);
        } else if (lastWaitMs === 0) {
          bucket.take(cost);
          level -= BigInt(cost) * perToken;
        } else continue;
        // During a block, the rate takes the place of the spare units, so the refill time is rounded up to a millisecond.
        if (openAtMs > nowMs) level = full - ((full - level + perMs - 1n) / perMs) * perMs;
        [length, deadlineMs] = [bucket.write(value), nowMs + bucket.ttlMs];
        assert.ok(deadlineMs > nowMs);
      }
    }),
    { numRuns: 500 },
  );
  t.pass();
});

test('a stored value is accepted as a token bucket only if it consists of three numbers', (t) => {
  const isBucket = (text: string): boolean => new TokenBucket().read(Buffer.from(text), 0, text.length, 5);
  t.true(isBucket('0 12 999999999999999'));
  for (const text of [
    '',
    '1',
    '1 2',
    '1 2 ',
    '1 2 3 ',
    '1 2 3 4',
    ' 1 2 3',
    '1  2',
    '1 -2 3',
    '1 2 x',
    `1 2 ${'9'.repeat(16)}`,
  ])
    t.false(isBucket(text), text);
});

test('a bucket that was stored without its rate is read at the rate of the caller', (t) => {
  const bucket = new TokenBucket().reset(10, 1, 1000);
  t.true(bucket.read(Buffer.from('0 0 4000'), 0, 8, 3000));
  t.deepEqual([bucket.remaining, bucket.waitMs(8)], [7, 1000]);
});

test('a rate limit request is rejected if any of its fields is out of range', (t) => {
  const isValid = (payload: Buffer, span = 0): boolean => isRatePayload(payload, 0, payload.length, span);
  t.true(isValid(rateOf(0)) && isValid(rateOf(1), 1) && isValid(rateOf(2), 2 ** 40));
  t.false(isValid(rateOf(0), 1) || isValid(rateOf(1)) || isValid(rateOf(3), 1) || isValid(rateOf(1), 2 ** 40 + 1));
  t.false(isValid(rateOf(0).subarray(0, -1)) || isValid(Buffer.concat([rateOf(0), Buffer.of(0)])));
  for (const fields of [
    { capacity: 0 },
    { cost: 0 },
    { cost: 6 },
    { refill: 0 },
    { periodMs: 0 },
    { periodMs: 2 ** 40 },
    { capacity: 2 ** 26, periodMs: 2 ** 26, refill: 2 ** 26 },
  ])
    t.false(isValid(rateOf(0, fields)), JSON.stringify(fields));
});

type Shape = readonly [capacity: number, refill: number, periodMs: number];

/** Stores a bucket, and returns it as a caller with `shape` reads it after `elapsedMs`. */
function reload(bucket: TokenBucket, shape: Shape, elapsedMs = 0): TokenBucket {
  const value = new Uint8Array(BUCKET_BYTES_MAX);
  const loaded = new TokenBucket().reset(...shape);
  assert.ok(loaded.read(value, 0, bucket.write(value), bucket.ttlMs - elapsedMs));
  return loaded;
}

test('a bucket that is read with a larger capacity never has fewer tokens', async (t) => {
  await fc.assert(
    fc.property(shapes, shapes, share, fc.nat(3), fc.nat(9), (shape, other, used, blockMs, elapsedMs) => {
      const bucket = new TokenBucket().reset(...shape);
      bucket.take(Math.max(1, Math.round(shape[0] * used)));
      bucket.block(blockMs);
      const same = reload(bucket, shape, elapsedMs);
      if (blockMs === 0) assert.equal(reload(bucket, shape).remaining, bucket.remaining);
      const changed = reload(bucket, other, elapsedMs);
      const peeked = changed.remaining;
      changed.prepareWrite();
      assert.equal(changed.remaining, peeked);
      if (other[0] >= shape[0]) assert.ok(changed.remaining >= same.remaining);
      assert.equal(reload(changed, other).waitMs(1) >= blockMs - elapsedMs, true);
    }),
    { numRuns: 2000 },
  );
  t.pass();
});

test('a reader is told exactly when the next token is available, at the higher of its own and the stored rate', (t) => {
  const bucket = new TokenBucket().reset(10, 1, 5000);
  bucket.take(10);
  for (const [periodMs, dueMs] of [
    [100, 100],
    [360_000, 5000],
  ] as const) {
    const waits = [0, dueMs - 1, dueMs].map((elapsedMs) => reload(bucket, [10, 1, periodMs], elapsedMs).peekWaitMs(1));
    t.deepEqual(waits, [dueMs, 1, 0]);
  }
});

test('a higher rate applies from at most 100 ms after the last write, and the wait that peek reports suffices', async (t) => {
  const rate = fc.tuple(fc.integer({ min: 1, max: 50 }), fc.integer({ min: 1, max: 100_000 }));
  await fc.assert(
    fc.property(rate, rate, fc.oneof(fc.nat(100), fc.nat(50_000)), (stored, own, elapsedMs) => {
      const bucket = new TokenBucket().reset(20, ...stored);
      bucket.take(20);
      const readAt = (ms: number): TokenBucket => reload(bucket, [20, ...own], ms);
      const gainedIn = (ms: number): number =>
        Math.min(20, Math.floor(Math.max((ms * own[0]) / own[1], (ms * stored[0]) / stored[1])));
      const { remaining } = readAt(elapsedMs);
      assert.ok(remaining >= gainedIn(elapsedMs - 101) && remaining <= gainedIn(elapsedMs));
      assert.equal(readAt(elapsedMs + readAt(elapsedMs).peekWaitMs(5)).waitMs(5), 0);
    }),
    { numRuns: 2000 },
  );
  t.pass();
});

test('callers that alternate between two rates gain no tokens', (t) => {
  let bucket = new TokenBucket().reset(100, 1, 864_000);
  for (let taken = 0; taken < 100; taken += 1) {
    bucket.prepareWrite();
    t.is(bucket.remaining, 100 - taken);
    bucket.take(1);
    bucket = reload(bucket, taken % 2 === 0 ? [100, 5000, 3] : [100, 1, 864_000]);
  }
});
