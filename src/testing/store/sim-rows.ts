/** Rows of a simulated store, each with its checksum, and one number for all keys of a copy or of a replica. */
import type { Revision } from '../../base/revision.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import { hashOf } from '../observers/replica-digest.ts';

export interface SimRow extends Revision {
  readonly partition: number;
  /** The key, then the value. */
  readonly bytes: Uint8Array;
  readonly keyLength: number;
  readonly deadlineMs: number;
  readonly checksum: number;
  /** S13: no node can read it; it is kept so that the copy can still be compared with the replicas. */
  readonly isRefused: boolean;
}

/** Operation 0: a removal. */
export function* rowsOf(page: Uint8Array): Generator<SimRow> {
  for (const reader = new RowReader(page); reader.next(); ) {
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

/** Equal to `keysDigest` of a state with the same keys. */
export function rowsDigest(rows: Iterable<SimRow>): number {
  let sum = 0;
  for (const { checksum } of rows) sum = (sum + 1 + checksum) | 0;
  return sum;
}
