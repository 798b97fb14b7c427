/** Groups rows by partition into batches, each of which is written with one request. */
import { partitionShift } from '../base/hash-slot.ts';
import { WIRE_ROW_HEAD_BYTES, WireRowWriter } from '../base/wire-rows.ts';

/** Rows of one partition. A batch of several rows is within the limits, while a single row may be of any size. */
export interface RowBatch {
  readonly partition: number;
  /** The rows, in the layout of base/wire-rows.ts. */
  readonly rows: Uint8Array;
  /** For each row, the number that was passed to `add`. */
  readonly lines: readonly number[];
}

/** A row whose value directly follows its key in `bytes`. */
export interface RowSpan {
  readonly bytes: Uint8Array;
  readonly keyStart: number;
  readonly keyEnd: number;
  readonly valueEnd: number;
  readonly ttlMs: number;
}

export interface BatchLimits {
  readonly partitions: number;
  readonly rowsMax: number;
  readonly bytesMax: number;
}

interface OpenBatch {
  readonly partition: number;
  readonly writer: WireRowWriter;
  readonly lines: number[];
}

export class RowBatcher {
  readonly #limits: BatchLimits;
  readonly #shift: number;
  readonly #capacityBytes: number;
  readonly #open: Map<number, OpenBatch> = new Map();
  /** All batches, in the order of their first rows. */
  readonly #batches: OpenBatch[] = [];

  /** @param expectedBytes The expected size of a batch. Buffers start at this size and grow as needed. */
  constructor(limits: BatchLimits, expectedBytes: number) {
    this.#limits = limits;
    this.#shift = partitionShift(limits.partitions);
    this.#capacityBytes = limits.rowsMax === 1 ? 0 : Math.min(limits.bytesMax, Math.ceil(expectedBytes));
  }

  /** True if the rows of some partition need more than one batch. */
  get hasFullBatch(): boolean {
    return this.#batches.length > this.#open.size;
  }

  /** Copies a row into the current batch of the partition that owns the hash slot `slot`. */
  add({ bytes, keyStart, keyEnd, valueEnd, ttlMs }: RowSpan, slot: number, line: number): void {
    const { writer, lines } = this.#batchFor(slot >>> this.#shift, WIRE_ROW_HEAD_BYTES + valueEnd - keyStart);
    writer.append(bytes, keyStart, keyEnd, valueEnd, ttlMs);
    lines.push(line);
  }

  #batchFor(partition: number, rowBytes: number): OpenBatch {
    const { rowsMax, bytesMax } = this.#limits;
    const open = this.#open.get(partition);
    if (open !== undefined && open.writer.rows < rowsMax && open.writer.length + rowBytes <= bytesMax) return open;
    // A partition that has filled one batch is likely to fill the next one too.
    const capacityBytes = open === undefined ? this.#capacityBytes : Math.min(bytesMax, open.writer.length);
    const batch = { partition, writer: new WireRowWriter(Math.max(rowBytes, capacityBytes)), lines: [] };
    this.#open.set(partition, batch);
    this.#batches.push(batch);
    return batch;
  }

  /** Returns the batches. The rows of each partition are in the order in which they were added. */
  finish(): RowBatch[] {
    return this.#batches.map(({ partition, writer, lines }) => ({ partition, rows: writer.take(), lines }));
  }
}
