/**
 * Reassembles large values and export pages. A GOTK or XPRD reply announces the total length, and the chunks follow in
 * FRAG frames.
 */
import { readU32 } from '../../base/bytes.ts';
import { KeyvalError } from '../../errors.ts';
import { FRAG_BYTES, GOT_STALE_VALUE, GOT_VALUE, GotFlag } from '../../protocol/client-codec.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import { EXPORT_TEXT_BYTES_MAX, VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { XPRT } from '../../protocol/opcode.ts';
import type { Operation } from '../requests/operation.ts';
import type { NodeLink } from './node-link.ts';

export interface AssembledValue {
  /** The body of the reply that announced the value. */
  readonly head: Uint8Array;
  readonly value: Uint8Array;
}

interface Partial extends AssembledValue {
  readonly link: NodeLink;
  received: number;
}

export class FragmentedReplies {
  readonly #partial: Map<Operation, Partial> = new Map();

  /**
   * Allocates the buffer for a value that the reply `head` announces.
   * @throws KeyvalError KV_BAD_FRAME if the announced length is missing or too large.
   */
  begin(link: NodeLink, operation: Operation, head: Uint8Array): void {
    const isPage = operation.opcode === XPRT;
    const bytesMax = isPage ? EXPORT_TEXT_BYTES_MAX : VALUE_BYTES_MAX;
    const totalAt = !isPage && ((head[0] as number) & GotFlag.stale) !== 0 ? GOT_STALE_VALUE : GOT_VALUE;
    const total = head.length < totalAt + 4 ? bytesMax + 1 : readU32(head, totalAt);
    if (total > bytesMax)
      throw new KeyvalError('KV_BAD_FRAME', 'malformed reply: the length of the value is missing or too large');
    operation.reserve?.(total);
    this.#partial.set(operation, { link, head, value: new Uint8Array(total), received: 0 });
  }

  /** Appends one chunk. Returns the complete value after the last chunk, and null otherwise. */
  add(link: NodeLink, operation: Operation, frame: FrameDecoder): AssembledValue | null {
    const partial = this.#partial.get(operation);
    if (partial === undefined || partial.link !== link) return null;
    const offset = readU32(frame.buffer, frame.bodyStart);
    const start = frame.bodyStart + FRAG_BYTES;
    if (offset !== partial.received || offset + frame.bodyEnd - start > partial.value.length) return null;
    partial.value.set(frame.buffer.subarray(start, frame.bodyEnd), offset);
    partial.received += frame.bodyEnd - start;
    if (partial.received < partial.value.length) return null;
    this.#partial.delete(operation);
    return partial;
  }

  /** Discards the partially received value of `operation`, if there is one. */
  forget(operation: Operation): void {
    if (this.#partial.size > 0) this.#partial.delete(operation);
  }

  dropLink(link: NodeLink): void {
    for (const [operation, partial] of this.#partial) if (partial.link === link) this.#partial.delete(operation);
  }
}
