/** Writes big-endian fields sequentially into a growing buffer. It allocates, so it is not meant for hot paths. */
import { copyBytes, writeU16, writeU32, writeU48 } from './bytes.ts';

const INITIAL_BYTES = 256;

export class ByteWriter {
  #bytes: Uint8Array = new Uint8Array(INITIAL_BYTES);
  #length = 0;

  get length(): number {
    return this.#length;
  }

  u8(value: number): void {
    const at = this.#reserve(1);
    this.#bytes[at] = value;
  }

  u16(value: number): void {
    const at = this.#reserve(2);
    writeU16(this.#bytes, at, value);
  }

  u32(value: number): void {
    const at = this.#reserve(4);
    writeU32(this.#bytes, at, value);
  }

  u48(value: number): void {
    const at = this.#reserve(6);
    writeU48(this.#bytes, at, value);
  }

  bytes(source: Uint8Array, start = 0, end: number = source.length): void {
    const at = this.#reserve(end - start);
    copyBytes(source, start, end, this.#bytes, at);
  }

  /** Returns a copy of the bytes written so far. */
  finish(): Uint8Array {
    return this.#bytes.slice(0, this.#length);
  }

  /** Discards the written bytes and reuses the buffer. */
  clear(): void {
    this.#length = 0;
  }

  #reserve(count: number): number {
    const at = this.#length;
    this.#length += count;
    if (this.#length > this.#bytes.length) {
      const larger = new Uint8Array(Math.max(this.#length, this.#bytes.length * 2));
      larger.set(this.#bytes.subarray(0, at));
      this.#bytes = larger;
    }
    return at;
  }
}
