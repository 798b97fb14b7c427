/**
 * Splits a byte stream into the blocks of a backup file (backup-format.ts). A block is returned only after its checksum
 * has been verified.
 */
import { createHash, type Hash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { bytesEqual, readU16, readU32 } from '../base/bytes.ts';
import { KeyvalError } from '../errors.ts';
import {
  BACKUP_FORMAT,
  BLOCK_HEAD_BYTES,
  BlockKind,
  BODY_BYTES_MAX,
  CHECKSUM_BYTES,
  MAGIC,
  OPENING_BYTES,
} from './backup-format.ts';

export interface Block {
  readonly kind: number;
  /** The body is valid only until the next block is read. */
  readonly body: Uint8Array;
}

/** File types that users mistake for a backup: their leading bytes in Latin-1, and the advice to print for each. */
const otherFormats: readonly (readonly [readonly string[], string])[] = [
  [['\x1f\x8b'], 'it is compressed with gzip; use: gunzip -c FILE | keyval restore -'],
  [['\x28\xb5\x2f\xfd'], 'it is compressed with zstd; use: zstd -dc FILE | keyval restore -'],
  [['SQLite for'], 'it is a SQLite database; to back up a store, use: keyval backup --store sqlite:PATH FILE'],
  [['{', '[', '\xef\xbb\xbf{'], 'it looks like JSON from keyval export; use: keyval import FILE'],
];

export class BackupBlocks {
  readonly #name: string;
  readonly #chunks: AsyncIterator<Uint8Array>;
  readonly #hash: Hash = createHash('sha256');
  #chunk: Uint8Array = new Uint8Array(0);
  readonly #head: Uint8Array = new Uint8Array(BLOCK_HEAD_BYTES);
  /** The reused buffer for the body and checksum of the current block. */
  readonly #rest: Uint8Array = new Uint8Array(BODY_BYTES_MAX + CHECKSUM_BYTES);
  #checksum = 0;
  #blockOffset = 0;
  /** The number of bytes read from the stream so far. */
  offset = 0;

  /** @param name The name of the backup file, used in error messages. */
  constructor(name: string, chunks: AsyncIterator<Uint8Array>) {
    this.#name = name;
    this.#chunks = chunks;
  }

  /**
   * Reads and validates the magic bytes and the format number that precede the first block.
   * @throws KeyvalError KV_STORE if the file is empty, truncated, not a backup, or in a newer format.
   */
  async open(): Promise<void> {
    const opening = await this.#readUpTo(new Uint8Array(OPENING_BYTES));
    if (opening.length === 0) throw this.#error('is empty; the backup command that created it probably failed');
    if (!bytesEqual(opening, 0, MAGIC, 0, Math.min(opening.length, MAGIC.length))) {
      const text = String.fromCharCode(...opening);
      const other = otherFormats.find(([starts]) => starts.some((start) => text.startsWith(start)));
      throw this.#error(`is not a keyval backup file: ${other?.[1] ?? 'it does not begin with KVBACKUP'}`);
    }
    if (opening.length < OPENING_BYTES) throw this.#truncatedError();
    const format = readU16(opening, MAGIC.length);
    if (format === 0) throw this.corruptionError('invalid format version 0');
    if (format > BACKUP_FORMAT) {
      throw this.#error(
        `has format ${format}, but this version of keyval reads formats up to ${BACKUP_FORMAT}; upgrade keyval`,
      );
    }
    this.#hash.update(opening);
  }

  /**
   * Reads the next block and verifies its checksum.
   * @throws KeyvalError KV_STORE if the block is corrupt or truncated.
   */
  async next(): Promise<Block> {
    this.#blockOffset = this.offset;
    const head = await this.#readExactly(this.#head);
    const length = readU32(head, 1);
    if (length > BODY_BYTES_MAX) throw this.corruptionError(`invalid block length ${length}`);
    const rest = await this.#readExactly(this.#rest.subarray(0, length + CHECKSUM_BYTES));
    const body = rest.subarray(0, length);
    this.#checksum = crc32(body, crc32(head, this.#checksum));
    if (this.#checksum !== readU32(rest, length)) throw this.corruptionError('block checksum mismatch');
    const kind = head[0] as number;
    if (kind !== BlockKind.finish) this.#hash.update(head).update(rest);
    return { kind, body };
  }

  /**
   * Verifies the file against `sha256`, the digest in its last block, and checks that no data follows that block.
   * @throws KeyvalError KV_STORE if either check fails.
   */
  async end(sha256: Uint8Array): Promise<void> {
    if (!this.#hash.digest().equals(sha256)) throw this.corruptionError('SHA-256 mismatch');
    this.#blockOffset = this.offset;
    if ((await this.#readUpTo(new Uint8Array(1))).length > 0)
      throw this.corruptionError('unexpected data after the end of the backup');
  }

  /** Returns an error that reports corruption at the offset of the most recently read block. */
  corruptionError(what: string): KeyvalError {
    return this.#error(`is damaged at byte ${this.#blockOffset}: ${what}; use another copy or an earlier backup`);
  }

  #truncatedError(): KeyvalError {
    return this.#error(`is truncated after ${this.offset} bytes; copy it again or use an earlier backup`);
  }

  #error(text: string): KeyvalError {
    return new KeyvalError('KV_STORE', `${this.#name} ${text}`);
  }

  async #readExactly(bytes: Uint8Array): Promise<Uint8Array> {
    if ((await this.#readUpTo(bytes)).length < bytes.length) throw this.#truncatedError();
    return bytes;
  }

  /** Fills `bytes` from the stream and returns the filled part, which is shorter only if the stream ends first. */
  async #readUpTo(bytes: Uint8Array): Promise<Uint8Array> {
    const { length } = bytes;
    let filled = 0;
    while (filled < length) {
      if (this.#chunk.length === 0) {
        const next = await this.#chunks.next();
        if (next.done === true) break;
        this.#chunk = next.value;
      }
      const part = this.#chunk.subarray(0, length - filled);
      bytes.set(part, filled);
      filled += part.length;
      this.#chunk = this.#chunk.subarray(part.length);
    }
    this.offset += filled;
    return bytes.subarray(0, filled);
  }
}
