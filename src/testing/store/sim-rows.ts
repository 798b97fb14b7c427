/**
 * The checksummed rows of the simulated durable store, and a digest for comparing stored rows with a replica's keys.
 */
import type { Revision } from '../../base/revision.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import { hashOf } from '../observers/replica-digest.ts';

export interface SimRow extends Revision {
  readonly partition: number;
  /** The key bytes followed by the value bytes. */
  readonly bytes: Uint8Array;
  readonly keyLength: number;
  readonly deadlineMs: number;
  readonly checksum: number;
  /**
   * True if the database rejected this row (S13). Nodes cannot read it; the simulator retains it only to compare the
   * stored partition with the replicas.
   */
  readonly isRefused: boolean;
}

/** Decodes the rows in one page of a batch. A row whose `operation` is 0 represents a deletion. */
export function* rowsOf(page: Uint8Array): Generator<SimRow> {
  for (const reader = new RowReader(page); reader.next();) {
    const { partition, epoch, operation, deadlineMs, keyStart, keyEnd, end } = reader;
    const bytes = page.slice(keyStart, end);
    const row = { partition, epoch, operation, deadlineMs, bytes, keyLength: keyEnd - keyStart, isRefused: false };
    yield { ...row, checksum: checksumOf(row) };
  }
}

export function checksumOf({ bytes, keyLength, epoch, operation, deadlineMs }: Omit<SimRow, 'checksum'>): number {
  return hashOf(bytes, [keyLength, epoch, operation, deadlineMs % 2 ** 32]);
}

export function keyOf({ bytes, keyLength }: SimRow): Uint8Array {
  return bytes.slice(0, keyLength);
}

export function nameOf(row: SimRow): string {
  return new TextDecoder().decode(keyOf(row));
}

/**
 * Returns an order-independent hash of the rows. It equals the `keysDigest` of a replica that has the same keys,
 * values, revisions and expiry times.
 */
export function rowsDigest(rows: Iterable<SimRow>): number {
  let sum = 0;
  for (const { checksum } of rows) sum = (sum + 1 + checksum) | 0;
  return sum;
}
