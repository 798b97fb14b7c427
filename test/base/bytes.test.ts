import test from 'ava';
import {
  bytesEqual,
  COPY_WORDS_BYTES_MAX,
  copyBytes,
  copyWords,
  hashBytes,
  hashView,
  rangeStartsWith,
  readBigU64,
  readI32,
  readU16,
  readU32,
  readU48,
  startsWith,
  viewOf,
  writeU16,
  writeU32,
  writeU48,
} from '../../src/base/bytes.ts';
import fc from '../helpers/fast-check.ts';

const PADDING = 3;

/** Writes at an odd offset, checks that nothing around it changed, and returns what was written. */
function written(length: number, write: (target: Uint8Array, at: number) => void): Uint8Array {
  const target = new Uint8Array(length + 2 * PADDING).fill(0xee);
  write(target, PADDING);
  for (let index = 0; index < PADDING; index++) {
    if (target[index] !== 0xee || target[length + PADDING + index] !== 0xee) throw new Error('wrote past its bytes');
  }
  return target.slice(PADDING, PADDING + length);
}

test('integers are written in big-endian byte order', (t) => {
  t.deepEqual([...written(2, (bytes, at) => writeU16(bytes, at, 0x0102))], [1, 2]);
  t.deepEqual([...written(4, (bytes, at) => writeU32(bytes, at, 0xfffefdfc))], [255, 254, 253, 252]);
  t.deepEqual([...written(4, (bytes, at) => writeU32(bytes, at, -2))], [255, 255, 255, 254]);
  t.deepEqual(
    [...written(6, (bytes, at) => writeU48(bytes, at, 0xfedcba987654))],
    [0xfe, 0xdc, 0xba, 0x98, 0x76, 0x54],
  );
});

test('16-, 32-, 48- and 64-bit integers read back as they were written', async (t) => {
  const bytes = new Uint8Array(9);
  const max = (bits: number) => fc.integer({ min: 0, max: 2 ** bits - 1 });
  await fc.assert(
    fc.property(max(16), max(32), max(48), fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }), (u16, u32, u48, u64) => {
      writeU16(bytes, 1, u16);
      t.is(readU16(bytes, 1), u16);
      writeU32(bytes, 1, u32);
      t.is(readU32(bytes, 1), u32);
      t.is(readI32(bytes, 1), u32 | 0);
      writeU48(bytes, 1, u48);
      t.is(readU48(bytes, 1), u48);
      new DataView(bytes.buffer).setBigUint64(1, u64);
      t.is(readBigU64(bytes, 1), u64);
    }),
  );
});

test('bytesEqual compares only the given ranges', (t) => {
  const a = Uint8Array.of(9, 1, 2, 3, 9);
  const b = Uint8Array.of(1, 2, 3, 8);
  t.true(bytesEqual(a, 1, b, 0, 3));
  t.true(bytesEqual(a, 0, b, 3, 0));
  t.false(bytesEqual(a, 1, b, 0, 4));
  t.false(bytesEqual(a, 0, b, 0, 3));
});

test('copyBytes copies any length between two arrays', (t) => {
  const source = Uint8Array.from({ length: 200 }, (_, index) => index + 1);
  for (let length = 0; length <= 100; length++) {
    const target = new Uint8Array(200);
    copyBytes(source, 7, 7 + length, target, 11);
    t.deepEqual(target.slice(11, 11 + length), source.slice(7, 7 + length));
    t.true(target.subarray(0, 11).every((byte) => byte === 0));
    t.true(target.subarray(11 + length).every((byte) => byte === 0));
  }
});

test('copyBytes handles overlapping ranges of one array in both directions', async (t) => {
  const place = fc.integer({ min: 0, max: 100 });
  await fc.assert(
    fc.property(place, place, place, (start, length, at) => {
      const bytes = Uint8Array.from({ length: 200 }, (_, index) => index);
      const expected = Uint8Array.from(bytes);
      expected.set(bytes.slice(start, start + length), at);
      copyBytes(bytes, start, start + length, bytes, at);
      t.deepEqual(bytes, expected);
    }),
  );
});

test('copyBytes accepts a Buffer as its source', (t) => {
  const target = new Uint8Array(100);
  copyBytes(Buffer.alloc(100, 7), 10, 90, target, 20);
  t.deepEqual(target, new Uint8Array(100).fill(7, 20));
});

test('hashBytes matches MurmurHash3_x86_32 for inputs whose length is a multiple of 4', (t) => {
  const hash = (text: string, seed: number) => hashBytes(Buffer.from(text, 'latin1'), 0, text.length, seed) >>> 0;
  t.is(hash('', 0), 0);
  t.is(hash('', 1), 0x514e28b7);
  t.is(hash('\0\0\0\0', 0), 0x2362f9de);
  t.is(hash('\x21\x43\x65\x87', 0), 0xf55b516b);
  t.is(hash('test', 0x9747b28c), 0x704b81dc);
});

test('hashBytes depends on every byte, the length and the seed, but not on bytes outside the range', (t) => {
  const seen = new Set<number>();
  for (let length = 0; length <= 9; length++) {
    const bytes = new Uint8Array(20).fill(0xee);
    bytes.fill(0, 5, 5 + length);
    seen.add(hashBytes(bytes, 5, 5 + length));
    for (let at = 5; at < 5 + length; at++) {
      bytes[at] = 1;
      seen.add(hashBytes(bytes, 5, 5 + length));
      bytes[at] = 0;
    }
    t.is(hashBytes(bytes, 5, 5 + length), hashBytes(new Uint8Array(length), 0, length));
  }
  t.is(seen.size, 55);
  t.not(hashBytes(new Uint8Array(4), 0, 4, 1), hashBytes(new Uint8Array(4), 0, 4, 2));
});

test('hashBytes spreads numbered keys evenly over the low bits', (t) => {
  const counts = new Uint32Array(256);
  const keys = 65_536;
  for (let number = 0; number < keys; number++) {
    const key = Buffer.from(`user:${number}`);
    const bucket = hashBytes(key, 0, key.length) & 255;
    counts[bucket] = (counts[bucket] as number) + 1;
  }
  const expected = keys / counts.length;
  const chiSquare = counts.reduce((sum, count) => sum + (count - expected) ** 2 / expected, 0);
  t.true(chiSquare < 330, `chi² of 255 degrees of freedom: ${chiSquare}`); // A uniform hash exceeds this bound once in a thousand trials.
});

test('hashView returns the same hash as hashBytes for any range and seed', async (t) => {
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 2 * PADDING, maxLength: 40 }), fc.integer(), (padded, seed) => {
      const bytes = padded.subarray(PADDING);
      t.is(hashView(viewOf(bytes), 1, bytes.length - 2, seed), hashBytes(bytes, 1, bytes.length - 2, seed));
    }),
  );
});

test('copyWords copies exactly the given range, for every length and alignment', (t) => {
  const source = Uint8Array.from({ length: 200 }, (_, index) => 255 - index).subarray(3);
  for (let length = 0; length <= COPY_WORDS_BYTES_MAX; length += 1) {
    for (let start = 0; start < 4; start += 1) {
      const [actual, expected] = [Buffer.alloc(200), Buffer.alloc(200)];
      copyWords(viewOf(source), start, start + length, viewOf(actual.subarray(1)), 5);
      expected.set(source.subarray(start, start + length), 6);
      t.true(actual.equals(expected), `${length} bytes from offset ${start}`);
    }
  }
});

test('the prefix tests agree with those of strings, and ignore the bytes outside a range', async (t) => {
  const text = fc.stringMatching(/^[ab]{0,3}$/);
  const agrees = (before: string, key: string, after: string, prefix: string): boolean => {
    const [start, end] = [before.length, before.length + key.length];
    const expected = key.startsWith(prefix);
    return (
      startsWith(Buffer.from(key), Buffer.from(prefix)) === expected &&
      rangeStartsWith(Buffer.from(before + key + after), start, end, Buffer.from(prefix)) === expected
    );
  };
  await t.notThrowsAsync(() => fc.assert(fc.property(text, text, text, text, agrees)));
});
