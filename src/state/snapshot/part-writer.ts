/** Collects the parts of a snapshot in chunks, so that no large buffer has to grow or be copied. */
import { ByteWriter } from '../../base/byte-writer.ts';

export const CHUNK_BYTES: number = 256 * 1024;

export class PartWriter extends ByteWriter {
  readonly #chunks: Uint8Array[] = [];

  /** Starts a part with a body of `length` bytes. A part never spans two chunks. */
  begin(tag: number, length: number): void {
    if (this.length >= CHUNK_BYTES) {
      this.#chunks.push(this.finish());
      this.clear();
    }
    this.u8(tag);
    this.u32(length);
  }

  chunks(): Uint8Array[] {
    return [...this.#chunks, this.finish()];
  }
}
