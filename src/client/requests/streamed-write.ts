/**
 * Writes a large value from a stream of chunks. The key is not changed until the last chunk has arrived, and the chunks
 * are not buffered for a retry. The write occupies a sequence number and an upload for its whole duration, so it needs
 * its own dispatcher.
 */
import type { KeyvalError } from '../../errors.ts';
import { sendUploadPiece } from '../../protocol/chunks.ts';
import { PUTK } from '../../protocol/opcode.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { Shape } from '../connection/reply-decoders.ts';
import { requireRevision } from '../input/conditions.ts';
import { applyFence } from '../input/fence.ts';
import type { PutOptions } from '../input/request-options.ts';
import { encodeTtl } from '../input/values.ts';
import type { Dispatcher } from './dispatcher.ts';
import { Operation, type Settle, type ValueSource } from './operation.ts';

/**
 * The assumed rate at which the primary replicates the value to its backups after the last chunk. The write's timeout
 * is extended accordingly.
 */
const COPIED_BYTES_PER_MS = 4096;

export interface ChunkSource {
  /** The total length of all chunks, in bytes. */
  readonly length: number;
  /** Returns the next chunk, and may reuse the previous chunk's buffer. A rejection fails the write. */
  next(): Promise<Uint8Array>;
}

export type StreamedOptions = Pick<PutOptions, 'ttlMs' | 'fence' | 'ifRevision'>;

/** Like `put`, but streams the value. `timeoutMs` applies to each chunk, and to the write after the last chunk. */
export function putStreamed(
  dispatcher: Dispatcher,
  key: Uint8Array,
  chunks: ChunkSource,
  options: StreamedOptions,
  timeoutMs: number,
): Promise<bigint> {
  return new Promise((resolve, reject) => {
    const deadlineMs = dispatcher.ports.clock.monotonicMs() + timeoutMs;
    const write = new Operation(PUTK, key, null, deadlineMs, resolve as Settle, reject);
    write.shape = Shape.revision;
    write.timeoutMs = timeoutMs;
    write.span = encodeTtl(options.ttlMs);
    applyFence(write, options.fence);
    if (options.ifRevision !== undefined) requireRevision(write, options.ifRevision);
    write.source = new Source(dispatcher, write, chunks);
    dispatcher.submit(write);
  });
}

class Source implements ValueSource {
  readonly length: number;
  isUsed = false;
  readonly #dispatcher: Dispatcher;
  readonly #write: Operation;
  readonly #chunks: ChunkSource;

  constructor(dispatcher: Dispatcher, write: Operation, chunks: ChunkSource) {
    this.length = chunks.length;
    this.#dispatcher = dispatcher;
    this.#write = write;
    this.#chunks = chunks;
  }

  async send({ queue }: NodeLink, upload: Operation, givenUp: () => boolean): Promise<void> {
    this.isUsed = true;
    try {
      for (let offset = 0; offset < this.length && !givenUp(); ) {
        this.#setTimeout(upload, Number.POSITIVE_INFINITY);
        const chunk = await this.#chunks.next();
        const copyingMs = offset + chunk.length < this.length ? 0 : this.length / COPIED_BYTES_PER_MS;
        this.#setTimeout(upload, this.#write.timeoutMs + copyingMs);
        if (givenUp() || !(await sendUploadPiece(queue, upload.messageId, this.length, offset, chunk))) return;
        offset += chunk.length;
      }
    } catch (error) {
      for (const operation of [this.#write, upload]) this.#dispatcher.giveUp(operation, error as KeyvalError);
    }
  }

  #setTimeout(upload: Operation, ms: number): void {
    upload.deadlineMs = this.#dispatcher.ports.clock.monotonicMs() + ms;
    this.#write.deadlineMs = upload.deadlineMs;
  }
}
