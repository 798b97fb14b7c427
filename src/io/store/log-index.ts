/**
 * Records which keys each chunk of a partition's change log spans, so that the log can be merged and read one key range
 * at a time (S38). The index exists only in memory, and is corrected from the chunks if it disagrees with the database.
 */
import { compareBytes } from '../../base/byte-order.ts';
import { RowReader, RowWriter } from '../../durable/stored-rows.ts';
import { KEY_START_BYTES } from './tables.ts';

/**
 * The start of a key, as a Latin-1 string. It omits the part of a long key that the tables replace with a hash, so the
 * tables and the log agree on the order of ranges.
 */
type Bound = string;
export const LOG_START: Bound = '';
const HIGHEST: Bound = '\xff'.repeat(KEY_START_BYTES);
export const LOG_END: Bound = '\u0100';

/** The keys from `from` up to, but not including, `to`. */
export interface KeyRange {
  readonly from: Bound;
  readonly to: Bound;
}

export interface StoredChunk {
  readonly id: number;
  readonly bytes: number;
  readonly checksum: number;
}

export interface IndexedChunk extends StoredChunk {
  /** With `highest`, the span of the chunk's keys. An unsorted chunk spans all keys. */
  readonly lowest: Bound;
  readonly highest: Bound;
  /** The key at a pseudo-random offset. The size of a range is estimated from the chunks whose samples it contains. */
  readonly sample: Bound;
  readonly rowCount: number;
  /** When the chunk is due to be merged. */
  dueMs: number;
}

export class LogIndex {
  bytes = 0;
  checksum = 0;
  rowCount = 0;
  /**
   * The estimated size of the rows whose keys fill a `Bound`. They may be indivisible, so they must fit into one range.
   */
  longKeyBytes = 0;
  /**
   * Where the next merge starts. Merges cycle through the keys, so that each range collects changes for equally long.
   */
  cursor: Bound = LOG_START;
  chunks: IndexedChunk[] = [];
  /** The latest chunks, oldest first, if they are waiting to be packed into larger, sorted ones. */
  loose: IndexedChunk[] = [];
  /** True after a failed transaction. If it only moved rows between chunk IDs, the sums do not reveal its rollback. */
  isSuspect = false;
  readonly #rangeBytes: number;

  constructor(rangeBytes: number) {
    this.#rangeBytes = rangeBytes;
  }

  add({ id, bytes, checksum }: StoredChunk, rows: Uint8Array, dueMs: number): void {
    const row = new RowReader(rows);
    const text = Buffer.from(rows.buffer, rows.byteOffset, bytes);
    const boundOf = (start: number, end: number): Bound =>
      text.toString('latin1', start, Math.min(end, start + KEY_START_BYTES));
    const sampleAt = checksum % bytes;
    let sample = LOG_START;
    let rowCount = 0;
    let isSorted = true;
    row.next();
    let { keyStart, keyEnd } = row;
    const first = boundOf(keyStart, keyEnd);
    do {
      rowCount += 1;
      isSorted &&= compareBytes(rows, keyStart, keyEnd, rows, row.keyStart, row.keyEnd) <= 0;
      ({ keyStart, keyEnd } = row);
      if (row.start <= sampleAt && sampleAt < row.end) sample = boundOf(keyStart, keyEnd);
    } while (row.next());
    const [lowest, highest] = isSorted ? [first, boundOf(keyStart, keyEnd)] : [LOG_START, HIGHEST];
    this.chunks.push({ id, bytes, checksum, lowest, highest, sample, rowCount, dueMs });
    this.rowCount += rowCount;
    if (sample.length === KEY_START_BYTES) this.longKeyBytes += bytes;
    this.bytes += bytes;
    this.checksum += checksum;
  }

  remove(chunks: readonly IndexedChunk[]): void {
    const removed = new Set(chunks);
    this.chunks = this.chunks.filter((chunk) => !removed.has(chunk));
    for (const { bytes, checksum, sample, rowCount } of chunks) {
      this.rowCount -= rowCount;
      if (sample.length === KEY_START_BYTES) this.longKeyBytes -= bytes;
      this.bytes -= bytes;
      this.checksum -= checksum;
    }
  }

  /** Returns the range that starts at `from` and has about `rangeBytes` of rows, or all remaining rows. */
  rangeFrom(from: Bound): KeyRange {
    let bytes = 0;
    for (const chunk of this.#sortedBySample()) {
      if (bytes >= this.#rangeBytes && chunk.sample > from) return { from, to: chunk.sample };
      if (chunk.sample >= from) bytes += chunk.bytes;
    }
    return { from, to: LOG_END };
  }

  /** Returns the chunks that may have keys in a range, oldest first. */
  chunksIn({ from, to }: KeyRange): IndexedChunk[] {
    const overlapping = this.chunks.filter(({ lowest, highest }) => highest >= from && lowest < to);
    return overlapping.sort((one, other) => one.id - other.id);
  }

  /** Returns when the next merge must start so that no chunk is late, if each range takes `rangeMs`. */
  dueMs(rangeMs: number): number {
    const chunks = this.bytes > this.#rangeBytes ? this.#sortedBySample() : this.chunks;
    const first = chunks.findLastIndex(({ sample }) => sample < this.cursor) + 1;
    let dueMs = Number.POSITIVE_INFINITY;
    for (let index = 0, bytes = 0; index < chunks.length; index += 1) {
      const chunk = chunks[(first + index) % chunks.length] as IndexedChunk;
      dueMs = Math.min(dueMs, chunk.dueMs - Math.floor(bytes / this.#rangeBytes) * rangeMs);
      bytes += chunk.bytes;
    }
    return dueMs;
  }

  #sortedBySample(): IndexedChunk[] {
    return this.chunks.sort(({ sample }, other) => (sample < other.sample ? -1 : Number(sample > other.sample)));
  }
}

export function isWithin({ lowest, highest }: IndexedChunk, { from, to }: KeyRange): boolean {
  return lowest >= from && highest < to;
}

/** Returns the rows whose keys are inside or outside a range. */
export function selectRows(rows: Uint8Array, side: 'inside' | 'outside', range: KeyRange): Uint8Array {
  const [from, to] = [Buffer.from(range.from, 'latin1'), Buffer.from(range.to, 'latin1')];
  const selected = new RowWriter();
  for (const row = new RowReader(rows); row.next();) {
    const isInside = !isBefore(row, from) && (range.to === LOG_END || isBefore(row, to));
    if (isInside === (side === 'inside')) selected.copy(row);
  }
  return selected.take();
}

export function isBefore({ bytes, keyStart, keyEnd }: RowReader, key: Uint8Array): boolean {
  return compareBytes(bytes, keyStart, keyEnd, key, 0, key.length) < 0;
}
