import test from 'ava';
import { buildPatched, encodePatch, hasValidParts, type PatchPart } from '../../src/protocol/patch-codec.ts';
import { u8, u32, u48, u64 } from '../helpers/bodies.ts';
import fc from '../helpers/fast-check.ts';

const edits = fc.uint8Array({ maxLength: 300, size: 'max' }).chain((old) => {
  const offset = fc.nat(old.length);
  const range = fc.tuple(offset, offset).map((ends) => ({ start: Math.min(...ends), end: Math.max(...ends) }));
  return fc.tuple(fc.constant(old), fc.array<PatchPart>(fc.oneof(range, fc.uint8Array())));
});

const argumentOf = (oldLength: number, parts: readonly PatchPart[]): Buffer =>
  Buffer.concat([u48(0), encodePatch(7n, oldLength, parts)]);

test('a patch has the documented layout', (t) => {
  const parts = [u32(3), u32(2), u32(1), u32(0xffffffff), u8(9)];
  t.deepEqual(argumentOf(6, [{ start: 2, end: 5 }, u8(9)]), Buffer.concat([u48(0), u64(7n), u32(6), u32(4), ...parts]));
});

test('a patch builds the concatenation of its parts', async (t) => {
  const property = fc.property(edits, ([old, parts]) => {
    const expected = Buffer.concat(parts.map((part) => ('end' in part ? old.subarray(part.start, part.end) : part)));
    const bytes = Buffer.concat([u8(1), argumentOf(old.length, parts), u8(1)]);
    const built = Buffer.alloc(expected.length);
    t.true(hasValidParts(bytes, 1, bytes.length - 1));
    buildPatched(bytes, 1, bytes.length - 1, Buffer.concat([u32(0), old]), 4, built);
    t.deepEqual(built, expected);
  });
  await fc.assert(property);
});

test('a patch is invalid if it is truncated or padded, or has a range beyond the old value', async (t) => {
  const property = fc.property(edits, fc.nat(), ([{ length }, parts], excess) => {
    const padded = Buffer.concat([argumentOf(length, [...parts, u8(1)]), u8(0)]);
    const validEnds = [...padded.keys(), padded.length].filter((end) => hasValidParts(padded, 0, end));
    t.deepEqual(validEnds, [padded.length - 1]);
    const beyond = argumentOf(length, [...parts, { start: length + excess, end: length + excess + 1 }]);
    t.false(hasValidParts(beyond, 0, beyond.length));
  });
  await fc.assert(property);
});
