/**
 * CPU-heavy operations on large buffers, for exports and digests. An implementation returns the result directly for a
 * small input, and a promise if it offloads the work.
 */
export interface BulkWork {
  /** Encodes packed rows as NDJSON. Takes ownership of `rows`. */
  encodeRows(rows: Uint8Array<ArrayBuffer>): Uint8Array | Promise<Uint8Array>;
  /** Returns the SHA-256 of `bytes`. The caller must not modify them until the result is available. */
  sha256(bytes: Uint8Array): Uint8Array | Promise<Uint8Array>;
}
