/** Collects the rows of one export page. It skips keys that had expired when the snapshot was taken. */
import { copyBytes } from '../../base/bytes.ts';
import { WireRowWriter } from '../../base/wire-rows.ts';
import { RowWriter } from '../../bulk/rows.ts';
import type { EntrySink } from '../../keyspace/table-snapshot.ts';
import { EXPORT_PAGE_BYTES_MAX } from '../../protocol/limits.ts';

/** The space for the row that crosses the page limit. A larger row makes the buffer grow. */
const LAST_ROW_BYTES = 4096;
/** A page ends at this size, so that the frame of a packed page usually fits the buffer that a client reuses. */
const FULL_BYTES: number = EXPORT_PAGE_BYTES_MAX - LAST_ROW_BYTES;

export class PageSink implements EntrySink {
  /** True if pages have the layout of base/wire-rows.ts. Otherwise they have that of bulk/rows.ts, for `encodeRows`. */
  readonly isPacked: boolean;
  rowsMax: number = Number.POSITIVE_INFINITY;
  readonly #openedMs: number;
  #rows: RowWriter | WireRowWriter | null = null;
  /** The initial size of the next page's buffer. It follows the previous page, so that full pages are not copied. */
  #capacityBytes: number = LAST_ROW_BYTES;

  constructor(openedMs: number, isPacked: boolean) {
    this.#openedMs = openedMs;
    this.isPacked = isPacked;
  }

  /** The number of rows in the current page. */
  get count(): number {
    return this.#rows?.rows ?? 0;
  }

  /** Returns the current page, which the caller then owns, and starts the next one. */
  take(): Uint8Array<ArrayBuffer> {
    const page = this.#rows?.take() ?? new Uint8Array(0);
    this.#rows = null;
    this.#capacityBytes = Math.min(page.length, FULL_BYTES) + LAST_ROW_BYTES;
    return page;
  }

  entry(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    epoch: number,
    operation: number,
    deadlineMs: number,
  ): boolean {
    const ttlMs = deadlineMs === 0 ? 0 : deadlineMs - this.#openedMs;
    if (ttlMs < 0 || (ttlMs === 0 && deadlineMs !== 0)) return true;
    this.#rows ??= this.isPacked ? new WireRowWriter(this.#capacityBytes) : new RowWriter(this.#capacityBytes);
    const rows = this.#rows;
    if (rows instanceof RowWriter) rows.append(key, keyStart, keyEnd, value, valueStart, valueEnd, ttlMs, 0);
    else {
      const at = rows.begin(keyEnd - keyStart, valueEnd - valueStart, ttlMs, epoch, operation);
      copyBytes(key, keyStart, keyEnd, rows.bytes, at);
      copyBytes(value, valueStart, valueEnd, rows.bytes, at + keyEnd - keyStart);
    }
    return rows.length < FULL_BYTES && rows.rows < this.rowsMax;
  }
}
