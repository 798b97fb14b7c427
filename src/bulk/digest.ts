/** SHA-256 helpers for checking that two sides hold the same data. */
import { createHash } from 'node:crypto';

export function sha256(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  return new Uint8Array(createHash('sha256').update(bytes).digest());
}

/**
 * Returns the SHA-256 of packed rows. Digests are equal only for the same rows, in the same order and with the same
 * line numbers.
 */
export function rowsDigest(rows: Uint8Array): Uint8Array<ArrayBuffer> {
  return sha256(rows);
}
