/** Collects the encoded replies of a burst, and copies their values without creating a string for each. */
import { copyBytes } from '../../base/bytes.ts';
import { MARK_START } from '../../base/packed.ts';
import type { ReplicaKeys } from '../../gateway/local-reads.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { encodeReply, latin1Of, type Protocol } from '../reply.ts';

/** The length from which no further reply may be added. */
export const REPLY_BYTES_MAX: number = 1024 * 1024;

export class ReplyWriter {
  length = 0;
  readonly #bytes: Uint8Array = new Uint8Array(REPLY_BYTES_MAX + 2 * INLINE_VALUE_BYTES_MAX);

  addText(text: string): void {
    for (let at = 0; at < text.length; at += 1) this.#bytes[this.length++] = text.charCodeAt(at);
  }

  /**
   * Adds the reply to a GET, or with an `arrayLength` other than 0 to an MGET, by calling `tryAddNext` for each value.
   * If that returns false, so does this method, and it adds nothing.
   */
  tryAddRead(arrayLength: number, tryAddNext: () => boolean): boolean {
    const { length } = this;
    if (arrayLength > 0) this.addText(`*${arrayLength}\r\n`);
    let left = arrayLength || 1;
    while (left > 0 && tryAddNext()) left -= 1;
    if (left > 0) this.length = length;
    return left === 0;
  }

  /** Adds a stored value. Returns false if it is large, or may be a collection. */
  tryAddValue(source: Uint8Array, start: number, size: number): boolean {
    if (size > INLINE_VALUE_BYTES_MAX || (size > 0 && source[start] === MARK_START)) return false;
    this.addText('$');
    this.addText(`${size}`);
    this.addText('\r\n');
    copyBytes(source, start, start + size, this.#bytes, this.length);
    this.length += size;
    this.addText('\r\n');
    return true;
  }

  /** Like `tryAddValue`, for the value in a slot of the key table. A negative slot means that the key is absent. */
  tryAddSlot(keys: ReplicaKeys, slot: number, protocol: Protocol): boolean {
    if (slot >= 0 && keys.valueLength(slot) > 0)
      return this.tryAddValue(keys.valueChunk(slot), keys.valueOffset(slot), keys.valueLength(slot));
    this.addText(encodeReply(slot < 0 ? null : '', protocol));
    return true;
  }

  take(): string {
    const text = latin1Of(this.#bytes, 0, this.length);
    this.length = 0;
    return text;
  }
}
