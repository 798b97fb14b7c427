/** The values that `cached` stores without a codec. */

/** JSON's null, followed by so much arbitrary whitespace that no other value starts like this by chance. */
const START = 'null\t\r \t\t\n\r\r \n\t \r\t  \n\r\t\r \r\n\t\t ';
/** The stored form of a null result. */
export const NULL: Buffer = Buffer.from(`${START}\t\n`);
/** Occupies a missing key during its computation, because the deletion of a missing key leaves no trace. */
export const PLACEHOLDER: Buffer = Buffer.from(`${START} \n`);

export const MARKER_BYTES: number = NULL.length;

/** Returns true if `bytes` from `start` to `end` are one of the two markers. */
export function isMarker(bytes: Uint8Array, start = 0, end: number = bytes.length): boolean {
  if (end - start !== MARKER_BYTES || bytes[start + 4] !== NULL[4]) return false;
  return NULL.compare(bytes, start, end) === 0 || PLACEHOLDER.compare(bytes, start, end) === 0;
}
