/**
 * Encodes the values of the keys of `distribute`'s members. A value is a sequence of 48-bit hashes, the first of which
 * is that of its key.
 */

import { absorbText, finish } from '../../base/mix.ts';

const HASH_BYTES = 6;
export const ITEMS_PREFIX = 'items/';
export const SHARE_PREFIX = 'share/';

export function hashOf(text: string): number {
  return (finish(absorbText(0x9e3779b9, text)) >>> 16) * 2 ** 32 + finish(absorbText(0x243f6a88, text));
}

export function encodeHashes(key: string, hashes: Iterable<number>): Buffer {
  const all = [hashOf(key), ...Float64Array.from(hashes).sort()];
  const value = Buffer.alloc(all.length * HASH_BYTES);
  for (const [index, hash] of all.entries()) value.writeUIntBE(hash, index * HASH_BYTES, HASH_BYTES);
  return value;
}

/** Returns the bytes after the hash of the key, or none if the value was not written by `encodeHashes` for this key. */
export function contentOf(key: string, value: Buffer | null | undefined): Buffer {
  const isValid = value?.length && value.length % HASH_BYTES === 0 && value.readUIntBE(0, HASH_BYTES) === hashOf(key);
  return isValid ? value.subarray(HASH_BYTES) : Buffer.alloc(0);
}

export function* hashesIn(content: Buffer): Generator<number> {
  for (let offset = 0; offset < content.length; offset += HASH_BYTES) yield content.readUIntBE(offset, HASH_BYTES);
}
