/**
 * Hot-path helpers that read and write big-endian integers and compare, copy and hash byte ranges. They do not check
 * bounds, so the caller must validate lengths first. Pass plain `Uint8Array`s to keep them monomorphic. Mixing in
 * `Buffer`s works, but slows the byte loops by about 20 %.
 */

import { absorb, finish } from './mix.ts';

const TWO_TO_32 = 0x1_0000_0000;

/**
 * The length from which `set` with a subarray copies faster than a byte loop. Allocating the subarray costs about as
 * much as looping over 32 bytes. The loop takes 0.6 times as long as `set` at 16 bytes, 1.8 times at 64 bytes and 18
 * times at 1 KiB (Node 24, x64).
 */
const COPY_BY_SET_BYTES = 32;

/** The length from which `copyWithin` moves bytes within one array faster than a byte loop. */
const MOVE_BY_COPY_WITHIN_BYTES = 16;

/** Reads a big-endian unsigned 16-bit integer at offset `at`. */
export function readU16(bytes: Uint8Array, at: number): number {
  return ((bytes[at] as number) << 8) | (bytes[at + 1] as number);
}

/**
 * Reads a big-endian signed 32-bit integer at offset `at`. V8 does not need to box the result, which matters on hot
 * paths.
 */
export function readI32(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at] as number) << 24) |
    ((bytes[at + 1] as number) << 16) |
    ((bytes[at + 2] as number) << 8) |
    (bytes[at + 3] as number)
  );
}

/** Reads a big-endian unsigned 32-bit integer at offset `at`. */
export function readU32(bytes: Uint8Array, at: number): number {
  return readI32(bytes, at) >>> 0;
}

/**
 * Reads a big-endian unsigned 48-bit integer at offset `at`. This is enough for Unix milliseconds until the year 10889.
 */
export function readU48(bytes: Uint8Array, at: number): number {
  return readU16(bytes, at) * TWO_TO_32 + readU32(bytes, at + 2);
}

/**
 * A scratch buffer for converting between a bigint and its 32-bit halves. Shifting and masking would allocate a bigint
 * for each step.
 */
const halves = new DataView(new ArrayBuffer(8));

/**
 * Reads a big-endian unsigned 64-bit integer at offset `at`. It allocates a bigint, so avoid it on the server's hot
 * path.
 */
export function readBigU64(bytes: Uint8Array, at: number): bigint {
  halves.setUint32(0, readU32(bytes, at));
  halves.setUint32(4, readU32(bytes, at + 4));
  return halves.getBigUint64(0);
}

/** Returns the upper 32 bits of an unsigned 64-bit number. */
export function highU32(value: bigint): number {
  halves.setBigUint64(0, value);
  return halves.getUint32(0);
}

/** Returns the lower 32 bits of an unsigned 64-bit number. */
export function lowU32(value: bigint): number {
  halves.setBigUint64(0, value);
  return halves.getUint32(4);
}

export function writeU16(target: Uint8Array, at: number, value: number): void {
  target[at] = value >>> 8;
  target[at + 1] = value;
}

/** Writes the low 32 bits of a signed or unsigned `value` in big-endian order. */
export function writeU32(target: Uint8Array, at: number, value: number): void {
  target[at] = value >>> 24;
  target[at + 1] = value >>> 16;
  target[at + 2] = value >>> 8;
  target[at + 3] = value;
}

/** Writes the low 48 bits of a non-negative integer in big-endian order. */
export function writeU48(target: Uint8Array, at: number, value: number): void {
  writeU16(target, at, Math.floor(value / TWO_TO_32));
  writeU32(target, at + 2, value);
}

/**
 * Restores a counter from a field that wraps around at `range`: returns the matching value that is closest to `near`.
 */
export function unwrap(field: number, range: number, near: number): number {
  return field + Math.round((near - field) / range) * range;
}

/** Returns true if the `length` bytes at `a[aStart]` equal those at `b[bStart]`. */
export function bytesEqual(a: Uint8Array, aStart: number, b: Uint8Array, bStart: number, length: number): boolean {
  for (let index = 0; index < length; index++) {
    if (a[aStart + index] !== b[bStart + index]) return false;
  }
  return true;
}

/** Returns true if `bytes` starts with `prefix`. */
export function startsWith(bytes: ArrayLike<number>, prefix: Uint8Array | readonly number[]): boolean {
  return prefix.every((byte, at) => bytes[at] === byte);
}

/** Returns true if `bytes[start, end)` starts with `prefix`. It allocates nothing. */
export function rangeStartsWith(bytes: Uint8Array, start: number, end: number, prefix: Uint8Array): boolean {
  return end - start >= prefix.length && bytesEqual(prefix, 0, bytes, start, prefix.length);
}

/** Returns true if `bytes[start, end)` ends with `suffix`. */
export function endsWith(bytes: Uint8Array, start: number, end: number, suffix: Uint8Array): boolean {
  return end - start >= suffix.length && bytesEqual(suffix, 0, bytes, end - suffix.length, suffix.length);
}

/**
 * Copies `source[start, end)` to `target` at offset `at`. The ranges may overlap if `source` and `target` are the same
 * array, but not if they are different views of one buffer.
 */
export function copyBytes(source: Uint8Array, start: number, end: number, target: Uint8Array, at: number): void {
  const length = end - start;
  if (source === target && length >= MOVE_BY_COPY_WITHIN_BYTES) target.copyWithin(at, start, end);
  else if (length >= COPY_BY_SET_BYTES) target.set(source.subarray(start, end), at);
  else if (source === target && at > start) copyBackward(source, start, end, target, at);
  else copyForward(source, start, end, target, at);
}

function copyForward(source: Uint8Array, start: number, end: number, target: Uint8Array, at: number): void {
  const shift = at - start;
  for (let index = start; index < end; index++) target[index + shift] = source[index] as number;
}

function copyBackward(source: Uint8Array, start: number, end: number, target: Uint8Array, at: number): void {
  const shift = at - start;
  for (let index = end - 1; index >= start; index--) target[index + shift] = source[index] as number;
}

/** Returns a new array with the bytes of `first` followed by those of `second`. */
export function concatBytes(first: Uint8Array, second: Uint8Array): Uint8Array {
  const both = new Uint8Array(first.length + second.length);
  both.set(first);
  both.set(second, first.length);
  return both;
}

/** Returns `bytes[start, end)` as a lower-case hex string. */
export function hexOf(bytes: Uint8Array, start = 0, end: number = bytes.length): string {
  let text = '';
  for (let at = start; at < end; at += 1) text += (bytes[at] as number).toString(16).padStart(2, '0');
  return text;
}

/**
 * Returns a signed 32-bit hash of `bytes[start, end)`. The algorithm is MurmurHash3_x86_32, except that the last one to
 * three bytes are mixed in like a full word. An attacker can construct collisions, so use `keyedHash` for hash tables
 * of client-chosen keys.
 */
export function hashBytes(bytes: Uint8Array, start: number, end: number, seed = 0): number {
  const wordsEnd = end - ((end - start) & 3);
  let state = seed | 0;
  for (let at = start; at < wordsEnd; at += 4) state = absorb(state, readI32LittleEndian(bytes, at));
  let tail = 0;
  for (let at = end - 1; at >= wordsEnd; at--) tail = (tail << 8) | (bytes[at] as number);
  if (wordsEnd < end) state = absorb(state, tail);
  return finish(state ^ (end - start)) | 0;
}

/** Returns the same hash as `hashBytes`. It is faster, so it pays to create a view for many ranges of one array. */
export function hashView(view: DataView, start: number, end: number, seed = 0): number {
  const wordsEnd = end - ((end - start) & 3);
  let state = seed | 0;
  for (let at = start; at < wordsEnd; at += 4) state = absorb(state, view.getInt32(at, true));
  let tail = 0;
  for (let at = end - 1; at >= wordsEnd; at--) tail = (tail << 8) | view.getUint8(at);
  if (wordsEnd < end) state = absorb(state, tail);
  return finish(state ^ (end - start)) | 0;
}

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Like `readU48`, but for a view. */
export function viewU48(view: DataView, at: number): number {
  return view.getUint16(at) * TWO_TO_32 + view.getUint32(at + 2);
}

/** MurmurHash3 reads its words little-endian. */
function readI32LittleEndian(bytes: Uint8Array, at: number): number {
  return (
    (bytes[at] as number) |
    ((bytes[at + 1] as number) << 8) |
    ((bytes[at + 2] as number) << 16) |
    ((bytes[at + 3] as number) << 24)
  );
}

/** The largest number of bytes for which `copyWords` is faster than `copyBytes`. */
export const COPY_WORDS_BYTES_MAX = 64;

/** Copies `source[start, end)` to `target[at]` without a temporary array. The two ranges must not overlap. */
export function copyWords(source: DataView, start: number, end: number, target: DataView, at: number): void {
  const shift = at - start;
  let index = start;
  // With `setInt32`, V8 13.6 reports a false bounds failure in this loop, and then never inlines the call again.
  for (; index + 16 <= end; index += 16) {
    target.setUint32(index + shift, source.getInt32(index, true), true);
    target.setUint32(index + shift + 4, source.getInt32(index + 4, true), true);
    target.setUint32(index + shift + 8, source.getInt32(index + 8, true), true);
    target.setUint32(index + shift + 12, source.getInt32(index + 12, true), true);
  }
  for (; index + 4 <= end; index += 4) target.setUint32(index + shift, source.getInt32(index, true), true);
  for (; index < end; index += 1) target.setUint8(index + shift, source.getUint8(index));
}
