/**
 * The argument of the transaction operation `patch`, which builds a value from ranges of the old one and literal bytes
 * (Y7):
 *
 *   argument  ttlMs u48 | revision u64 | oldLength u32 | newLength u32 | part…
 *   part      length u32 | offset in the old value u32,  or  length u32 | 0xffffffff | bytes
 *
 * A patch fails unless the key has that revision and old length. Its ranges and its growth can therefore be checked
 * without the key, whose state may change before the patch is applied.
 */

import { ByteWriter } from '../base/byte-writer.ts';
import { copyBytes, readU32 } from '../base/bytes.ts';

/** The `ttlMs` with which the key retains its TTL. 0 removes the TTL. */
export const PATCH_KEEPS_TTL: number = 2 ** 48 - 1;
/** The maximum total length of the values that the patches of one transaction build. */
export const PATCHED_BYTES_MAX: number = 4 * 1024 * 1024;

export const PATCH_REVISION = 6;
export const PATCH_OLD_LENGTH = 14;
export const PATCH_NEW_LENGTH = 18;
const PATCH_PARTS = 22;
const PART_HEAD_BYTES = 8;
const LITERAL = 0xffffffff;
const writer = new ByteWriter();

/** Literal bytes, or the range `[start, end)` of the old value. */
export type PatchPart = Uint8Array | { readonly start: number; readonly end: number };

/** Encodes the argument of a patch without its TTL. */
export function encodePatch(revision: bigint, oldLength: number, parts: readonly PatchPart[]): Uint8Array {
  writer.clear();
  writer.u32(Number(revision >> 32n));
  writer.u32(Number(revision & 0xffffffffn));
  writer.u32(oldLength);
  writer.u32(parts.reduce((sum, part) => sum + lengthOf(part), 0));
  for (const part of parts) {
    writer.u32(lengthOf(part));
    writer.u32(part instanceof Uint8Array ? LITERAL : part.start);
    if (part instanceof Uint8Array) writer.bytes(part);
  }
  return writer.finish();
}

function lengthOf(part: PatchPart): number {
  return part instanceof Uint8Array ? part.length : part.end - part.start;
}

/**
 * Returns whether the parts of the argument `bytes[start, end)` stay within its old length and add up to its new one.
 */
export function hasValidParts(bytes: Uint8Array, start: number, end: number): boolean {
  let newLength = 0;
  let at = start + PATCH_PARTS;
  while (at + PART_HEAD_BYTES <= end) {
    const length = readU32(bytes, at);
    const offset = readU32(bytes, at + 4);
    if (offset !== LITERAL && offset + length > readU32(bytes, start + PATCH_OLD_LENGTH)) return false;
    at += PART_HEAD_BYTES + (offset === LITERAL ? length : 0);
    newLength += length;
  }
  return at === end && newLength === readU32(bytes, start + PATCH_NEW_LENGTH);
}

/** Writes to `target` the value that the valid argument `bytes[start, end)` builds from the one at `old[oldStart]`. */
export function buildPatched(
  bytes: Uint8Array,
  start: number,
  end: number,
  old: Uint8Array,
  oldStart: number,
  target: Uint8Array,
): void {
  for (let at = start + PATCH_PARTS, written = 0; at < end;) {
    const length = readU32(bytes, at);
    const offset = readU32(bytes, at + 4);
    at += PART_HEAD_BYTES;
    if (offset === LITERAL) {
      copyBytes(bytes, at, at + length, target, written);
      at += length;
    } else copyBytes(old, oldStart + offset, oldStart + offset + length, target, written);
    written += length;
  }
}
