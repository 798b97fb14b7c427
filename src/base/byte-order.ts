/** Helpers for the byte order of keys, in which bytes compare as unsigned numbers and a prefix sorts first. */

/** Returns a negative number, zero or a positive number if `a[aStart, aEnd)` is less than, equal to or above `b[…)`. */
export function compareBytes(
  a: Uint8Array,
  aStart: number,
  aEnd: number,
  b: Uint8Array,
  bStart: number,
  bEnd: number,
): number {
  const shorter = Math.min(aEnd - aStart, bEnd - bStart);
  for (let at = 0; at < shorter; at++) {
    const difference = (a[aStart + at] as number) - (b[bStart + at] as number);
    if (difference !== 0) return difference;
  }
  return aEnd - aStart - (bEnd - bStart);
}

/** Compares two entire keys like `compareBytes`. */
export function compareKeys(a: Uint8Array, b: Uint8Array): number {
  return compareBytes(a, 0, a.length, b, 0, b.length);
}

/** Returns the smallest byte string that is greater than `key`. */
export function keyAfter(key: Uint8Array): Uint8Array {
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return next;
}

/**
 * Writes to `target` the smallest byte string that is greater than every key with the prefix `prefix[start, end)`, and
 * returns its length. Returns 0 if there is none, because the prefix is empty or consists of 0xff bytes.
 */
export function writePrefixEnd(prefix: Uint8Array, start: number, end: number, target: Uint8Array): number {
  let length = end - start;
  while (length > 0 && prefix[start + length - 1] === 0xff) length--;
  for (let at = 0; at < length; at++) target[at] = (prefix[start + at] as number) + (at === length - 1 ? 1 : 0);
  return length;
}
