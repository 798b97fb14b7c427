/**
 * Reads big-endian fields sequentially from a byte array. Reading past the end yields 0 and sets `isTruncated`, so a
 * decoder needs to check only once, after the last field. Byte ranges are returned as copies.
 */
import { readU16, readU32, readU48 } from './bytes.ts';

const EMPTY: Uint8Array = new Uint8Array(0);

export class ByteReader {
  readonly #bytes: Uint8Array;
  readonly #end: number;
  #at: number;
  /** True if a read has gone past the end of the input. */
  isTruncated = false;

  constructor(bytes: Uint8Array, start = 0, end: number = bytes.length) {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
  }

  /** True if the input has been consumed exactly, with no bytes missing or left over. */
  get isComplete(): boolean {
    return !this.isTruncated && this.#at === this.#end;
  }

  get remaining(): number {
    return this.#end - this.#at;
  }

  u8(): number {
    return this.has(1) ? (this.#bytes[this.#at++] as number) : 0;
  }

  u16(): number {
    return this.has(2) ? readU16(this.#bytes, this.#skip(2)) : 0;
  }

  u32(): number {
    return this.has(4) ? readU32(this.#bytes, this.#skip(4)) : 0;
  }

  u48(): number {
    return this.has(6) ? readU48(this.#bytes, this.#skip(6)) : 0;
  }

  bytes(count: number): Uint8Array {
    if (!this.has(count)) return EMPTY;
    const at = this.#skip(count);
    return this.#bytes.slice(at, at + count);
  }

  /** Returns whether `count` more bytes can be read, and sets `isTruncated` if not. */
  protected has(count: number): boolean {
    if (this.#at + count <= this.#end && !this.isTruncated) return true;
    this.isTruncated = true;
    return false;
  }

  #skip(count: number): number {
    const at = this.#at;
    this.#at += count;
    return at;
  }
}
