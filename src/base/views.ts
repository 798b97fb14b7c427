/**
 * Helpers for `DataView`s of byte arrays. A view reads or writes a word with one bounds check instead of four, and copies
 * a short range without the temporary array that `subarray` allocates.
 */

/** The largest number of bytes for which `copyWords` is faster than `copyBytes`. */
export const COPY_WORDS_BYTES_MAX = 64;

export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Copies `source[start, end)` to `target[at]`. The two ranges must not overlap. */
export function copyWords(source: DataView, start: number, end: number, target: DataView, at: number): void {
  const shift = at - start;
  let index = start;
  for (; index + 4 <= end; index += 4) target.setInt32(index + shift, source.getInt32(index, true), true);
  for (; index < end; index += 1) target.setUint8(index + shift, source.getUint8(index));
}
