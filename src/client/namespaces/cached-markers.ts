/** The values that `cached` stores without a codec. */

/** The stored form of a null result. Like the placeholder, it is null to a reader of JSON. */
export const NULL: Buffer = Buffer.from('null\t\r\t\n');
/** Occupies a missing key during its computation, because the deletion of a missing key leaves no trace. */
export const PLACEHOLDER: Buffer = Buffer.from('null\t\r \n');

export function isMarker(bytes: Uint8Array): boolean {
  return bytes.length === NULL.length && bytes[4] === NULL[4] && (NULL.equals(bytes) || PLACEHOLDER.equals(bytes));
}
