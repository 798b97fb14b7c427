/**
 * The position of a watch, and its text form (C11). The text is the base64url encoding of:
 *
 *   format u8 | range hash u32 | cluster hash u32 | revision u64 for each watched partition | checksum u32
 *
 * It has no revisions while the watch lists its keys, because a watch cannot resume in the middle of that.
 */
import { copyBytes, hashBytes, readBigU64, readU32, writeU32 } from '../../base/bytes.ts';
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';

const FORMAT = 1;
const RANGE = 1;
const CLUSTER = 5;
const REVISIONS = 9;
const FRAME_BYTES: number = REVISIONS + 4;
const TEXT_LENGTH_MAX = 200_000;

export interface WatchRange {
  readonly isPrefix: boolean;
  readonly bytes: Uint8Array;
}

export class Cursor {
  readonly #bytes: Buffer;

  private constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  /** Creates a cursor for `count` partitions, all at revision 0. */
  static empty(range: WatchRange, count: number): Cursor {
    const bytes = Buffer.alloc(FRAME_BYTES + 8 * count);
    bytes[0] = FORMAT;
    writeU32(bytes, RANGE, hashOf(range));
    return new Cursor(bytes);
  }

  /** @throws KeyvalError KV_USAGE if `text` is not a cursor, or belongs to another key or prefix. */
  static parse(text: string, range: WatchRange): Cursor {
    const bytes = Buffer.from(text.length > TEXT_LENGTH_MAX ? '' : text, 'base64url');
    const hasLayout = bytes.length >= FRAME_BYTES && (bytes.length - FRAME_BYTES) % 8 === 0 && bytes[0] === FORMAT;
    if (!hasLayout || readU32(bytes, bytes.length - 4) !== checksumOf(bytes)) {
      const advice = 'pass the complete cursor of an update, or omit it to start with the current keys';
      throw new KeyvalError('KV_USAGE', `${describeValue(text)} is not a valid watch cursor; ${advice}`);
    }
    if (readU32(bytes, RANGE) !== hashOf(range))
      throw new KeyvalError(
        'KV_USAGE',
        'the cursor belongs to a watch of another key or prefix; store one cursor for each watch',
      );
    return new Cursor(bytes);
  }

  /** The number of partitions. */
  get count(): number {
    return (this.#bytes.length - FRAME_BYTES) / 8;
  }

  /** The hash of the cluster's ID, or 0 if it is not known yet. */
  get cluster(): number {
    return readU32(this.#bytes, CLUSTER);
  }

  set cluster(hash: number) {
    writeU32(this.#bytes, CLUSTER, hash);
  }

  revision(index: number): bigint {
    return readBigU64(this.#bytes, REVISIONS + 8 * index);
  }

  /** Sets a partition's revision to the one at `source[at]`. */
  advance(index: number, source: Uint8Array, at: number): void {
    copyBytes(source, at, at + 8, this.#bytes, REVISIONS + 8 * index);
  }

  copyRevision(index: number, target: Uint8Array, at: number): void {
    copyBytes(this.#bytes, REVISIONS + 8 * index, REVISIONS + 8 * index + 8, target, at);
  }

  /** Returns whether a partition's revision is earlier than the one at `source[at]`. */
  isBefore(index: number, source: Uint8Array, at: number): boolean {
    const own = REVISIONS + 8 * index;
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
