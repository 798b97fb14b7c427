/** Validates the prefix and bounds of a scan or range, and tracks the part of it that remains to be read. */
import { compareKeys, keyAfter } from '../../base/byte-order.ts';
import { startsWith } from '../../base/bytes.ts';
import { partitionOfSlot, slotOfPrefix } from '../../base/hash-slot.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import { BOUND_BYTES_MAX, type RangeBounds } from '../../protocol/range-codec.ts';
import type { Key } from '../input/key-buffer.ts';

/** A range of keys, and the direction in which it is read. */
export interface KeySpan extends RangeBounds {
  readonly reverse: boolean;
}

interface SpanOptions {
  readonly prefix?: Key | undefined;
  readonly from?: Key | undefined;
  readonly to?: Key | undefined;
  readonly reverse?: boolean | undefined;
}

const encoder = new TextEncoder();

/**
 * Returns the span that the options describe, or null if `to` is empty, because no key is less than that.
 * @throws KeyvalError KV_USAGE if `from` is greater than `to`, or KV_BAD_KEY if the prefix or a bound is too long or is
 *   not valid Unicode.
 */
export function spanOf(options: SpanOptions): KeySpan | null {
  const prefix = bytesOfPrefix(options.prefix ?? '');
  const from = bytesOf('from', options.from ?? '', BOUND_BYTES_MAX);
  const to = bytesOf('to', options.to ?? '', BOUND_BYTES_MAX);
  if (options.to !== undefined && compareKeys(from, to) > 0) {
    const text = 'from must not be greater than to; from is the lower bound, also with reverse, so swap them';
    throw usage(text);
  }
  if (options.to !== undefined && to.length === 0) return null;
  // All keys between two bounds start with the bounds' common prefix, which may contain a hash tag or be one that the
  // user may read.
  const implied = from.subarray(0, Math.min(sharedLength(from, to), KEY_BYTES_MAX));
  const isNarrower = startsWith(implied, prefix);
  return { prefix: isNarrower ? implied : prefix, from, to, reverse: options.reverse ?? false };
}

/**
 * Returns a copy of a key prefix as bytes.
 * @throws KeyvalError KV_BAD_KEY if the prefix is longer than any key or is not valid Unicode, or KV_USAGE if it is
 *   neither a string nor bytes.
 */
export function bytesOfPrefix(prefix: Key): Uint8Array {
  return bytesOf('prefix', prefix, KEY_BYTES_MAX);
}

/** Returns the part of a span that follows `key` in the span's direction. */
export function spanAfter(span: KeySpan, key: Uint8Array): KeySpan {
  return span.reverse ? { ...span, to: new Uint8Array(key) } : { ...span, from: keyAfter(key) };
}

/** Returns true if `key`, which must start with the span's prefix, is within its bounds. */
export function isInSpan({ from, to }: KeySpan, key: Uint8Array): boolean {
  return compareKeys(key, from) >= 0 && (to.length === 0 || compareKeys(key, to) < 0);
}

/** Returns a function that sorts entries in the span's direction. */
export function orderOf({ reverse }: KeySpan): (a: { keyBytes: Uint8Array }, b: { keyBytes: Uint8Array }) => number {
  return reverse ? (a, b) => compareKeys(b.keyBytes, a.keyBytes) : (a, b) => compareKeys(a.keyBytes, b.keyBytes);
}

/** Returns the only partition that can hold keys with the prefix, or -1 if the prefix has no complete hash tag. */
export function partitionOfPrefix(prefix: Uint8Array, partitions: number): number {
  const slot = slotOfPrefix(prefix);
  return slot < 0 || partitions === 0 ? -1 : partitionOfSlot(slot, partitions);
}

function bytesOf(name: string, key: Key, bytesMax: number): Uint8Array {
  if (typeof key !== 'string' && !(key instanceof Uint8Array))
    throw usage(`${name} must be a string or a Uint8Array, got ${typeof key}`);
  const subject = name === 'prefix' ? 'the prefix' : `the bound '${name}'`;
  if (typeof key === 'string' && !key.isWellFormed())
    throw new KeyvalError('KV_BAD_KEY', `${subject} contains an unpaired surrogate, which cannot be encoded as UTF-8`);
  const length = Buffer.byteLength(key);
  if (length > bytesMax)
    throw new KeyvalError('KV_BAD_KEY', `${subject} must have at most ${bytesMax} bytes, got ${length}`);
  return typeof key === 'string' ? encoder.encode(key) : new Uint8Array(key);
}

function sharedLength(a: Uint8Array, b: Uint8Array): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length += 1;
  return length;
}
