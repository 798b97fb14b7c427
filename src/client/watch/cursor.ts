/**
 * The position of a watch, and its text form (C11). The text is the base64url encoding of:
 *
 *   format u8 | range hash u32 | cluster hash u32 | revision u64 for each watched partition | checksum u32
 *
 * It has no revisions while the watch lists its keys, because a watch cannot resume in the middle of that.
 *
 * The cursor of a subscription has another format number. After each revision, it has the number (u8) of messages that
 * were delivered from the partition's next batch, so that it can resume in the middle of a transaction (C31).
 */
import { copyBytes, hashBytes, readBigU64, readU32, writeU32 } from '../../base/bytes.ts';
import { describeValue } from '../../base/option-table.ts';
import { usage } from '../../errors.ts';

const WATCH = {
  format: 1,
  stride: 8,
  invalid:
    'is not a valid watch cursor; pass the complete cursor of an update, or omit it to start with the current keys',
  foreign: 'the cursor belongs to a watch of another key or prefix; store one cursor for each watch',
} as const;
const SUBSCRIPTION = {
  format: 2,
  stride: 9,
  invalid:
    'is not a valid subscription cursor; pass the complete cursor of a message, or omit it to start with the next message',
  foreign: 'the cursor belongs to a subscription to another channel or prefix; store one cursor for each subscription',
} as const;
const RANGE = 1;
const CLUSTER = 5;
const REVISIONS = 9;
const FRAME_BYTES: number = REVISIONS + 4;
const TEXT_LENGTH_MAX = 200_000;

export interface WatchRange {
  readonly isPrefix: boolean;
  /** True if the range names channels instead of keys. */
  readonly isChannel?: boolean;
  readonly bytes: Uint8Array;
}

export class Cursor {
  readonly #bytes: Buffer;
  /** The number of bytes per partition. */
  readonly #stride: number;

  private constructor(bytes: Buffer, stride: number) {
    this.#bytes = bytes;
    this.#stride = stride;
  }

  /** Creates a cursor for `count` partitions, all at revision 0. */
  static empty(range: WatchRange, count: number): Cursor {
    const { format, stride } = range.isChannel ? SUBSCRIPTION : WATCH;
    const bytes = Buffer.alloc(FRAME_BYTES + stride * count);
    bytes[0] = format;
    writeU32(bytes, RANGE, hashOf(range));
    return new Cursor(bytes, stride);
  }

  /** @throws KeyvalError KV_USAGE if `text` is not a cursor, or belongs to another range. */
  static parse(text: string, range: WatchRange): Cursor {
    const bytes = Buffer.from(text.length > TEXT_LENGTH_MAX ? '' : text, 'base64url');
    const { format, stride, invalid, foreign } = range.isChannel ? SUBSCRIPTION : WATCH;
    const hasLayout = bytes.length >= FRAME_BYTES && (bytes.length - FRAME_BYTES) % stride === 0 && bytes[0] === format;
    if (!hasLayout || readU32(bytes, bytes.length - 4) !== checksumOf(bytes))
      throw usage(`${describeValue(text)} ${invalid}`);
    if (readU32(bytes, RANGE) !== hashOf(range)) throw usage(foreign);
    return new Cursor(bytes, stride);
  }

  /** The number of partitions. */
  get count(): number {
    return (this.#bytes.length - FRAME_BYTES) / this.#stride;
  }

  /** The hash of the cluster's ID, or 0 if it is not known yet. */
  get cluster(): number {
    return readU32(this.#bytes, CLUSTER);
  }

  set cluster(hash: number) {
    writeU32(this.#bytes, CLUSTER, hash);
  }

  clone(): Cursor {
    return new Cursor(Buffer.from(this.#bytes), this.#stride);
  }

  #offsetOf(index: number): number {
    return REVISIONS + this.#stride * index;
  }

  /** For a subscription, returns the number of messages that were delivered from a partition's next batch. */
  delivered(index: number): number {
    return this.#bytes[this.#offsetOf(index) + 8] as number;
  }

  /** For a subscription, records that another message of the batch with this revision was delivered. */
  countMessage(index: number, revision: bigint, isLastOfBatch: boolean): void {
    const at = this.#offsetOf(index);
    if (isLastOfBatch) this.#bytes.writeBigUInt64BE(revision, at);
    this.#bytes[at + 8] = isLastOfBatch ? 0 : this.delivered(index) + 1;
  }

  revision(index: number): bigint {
    return readBigU64(this.#bytes, this.#offsetOf(index));
  }

  /** Sets a partition's revision to the one at `source[at]`. */
  advance(index: number, source: Uint8Array, at: number): void {
    copyBytes(source, at, at + 8, this.#bytes, this.#offsetOf(index));
  }

  copyRevision(index: number, target: Uint8Array, at: number): void {
    copyBytes(this.#bytes, this.#offsetOf(index), this.#offsetOf(index) + 8, target, at);
  }

  /** Returns whether a partition's revision is earlier than the one at `source[at]`. */
  isBefore(index: number, source: Uint8Array, at: number): boolean {
    const own = this.#offsetOf(index);
    const difference = readU32(this.#bytes, own) - readU32(source, at);
    return difference === 0 ? readU32(this.#bytes, own + 4) < readU32(source, at + 4) : difference < 0;
  }

  toString(): string {
    const bytes = this.#bytes;
    writeU32(bytes, bytes.length - 4, checksumOf(bytes));
    return bytes.toString('base64url');
  }
}

function hashOf({ isPrefix, bytes }: WatchRange): number {
  return hashBytes(bytes, 0, bytes.length, isPrefix ? 1 : 2) >>> 0;
}

function checksumOf(bytes: Uint8Array): number {
  return hashBytes(bytes, 0, bytes.length - 4) >>> 0;
}
