/**
 * The layout of COPY, the frame that carries a cached copy of a hot key. Its first fields match the reply to a stale
 * read (GOTK).
 *
 *   COPY   flags u8 | revision u64 | ttlMs u48 | ageMs u32 | stamp u64 | lentMs u32 | count u8 | keyLength u16 |
 *          member u16 × count | key | value …
 *
 * The stamp identifies an entry in the partition's log after which the key had this state. Unlike the key's revision,
 * the stamp also orders deletions and TTL changes. The key is omitted when COPY is the reply to a GETK.
 */
import { readU16, readU32 } from '../base/bytes.ts';

export const COPY_STAMP = 19;
export const COPY_LENT = 27;
export const COPY_COUNT = 31;
export const COPY_KEY_LENGTH = 32;
export const COPY_MEMBERS = 34;

export function copyKeyStart(bytes: Uint8Array, start: number): number {
  return start + COPY_MEMBERS + 2 * (bytes[start + COPY_COUNT] as number);
}

export function copyValueStart(bytes: Uint8Array, start: number): number {
  return copyKeyStart(bytes, start) + readU16(bytes, start + COPY_KEY_LENGTH);
}

/**
 * Returns whether the COPY body at `bytes[start]` has a lower stamp, and so is older, than the COPY body in `other`.
 */
export function isStampedBefore(bytes: Uint8Array, start: number, other: Uint8Array): boolean {
  const epochs = readU32(bytes, start + COPY_STAMP) - readU32(other, COPY_STAMP);
  return epochs === 0 ? readU32(bytes, start + COPY_STAMP + 4) < readU32(other, COPY_STAMP + 4) : epochs < 0;
}

/** Returns whether a COPY body is long enough for the member list and key that its header declares. */
export function isCopy(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start >= COPY_MEMBERS && copyValueStart(bytes, start) <= end;
}
