/** Reads and writes large values as streams of chunks. */
import { readU32 } from '../../base/bytes.ts';
import { KeyvalError } from '../../errors.ts';
import { sendUploadPiece } from '../../protocol/chunks.ts';
import { FRAG_BYTES } from '../../protocol/client-codec.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import { GETK, PUTK } from '../../protocol/opcode.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { type Outline, Shape } from '../connection/reply-decoders.ts';
import { encodeTtl } from '../input/codecs.ts';
import { applyFence, requireRevision } from '../input/fence.ts';
import type { Key } from '../input/key-buffer.ts';
import type { PutOptions } from '../input/request-options.ts';
import type { Dispatcher } from './dispatcher.ts';
import { Operation, type Settle, type ValueSink, type ValueSource } from './operation.ts';

const BUFFERED_CHUNKS_MAX = 4;

/**
 * Called with the node's endpoint and the size of the value before the chunks are accepted. An exception fails the
 * read.
 */
type Admit = (endpoint: string, bytes: number) => void;

/**
 * Reads a large value as a stream of chunks. Backpressure pauses the whole connection, so a streamed read needs its own
 * dispatcher. After a failover, the read resumes at the same offset if the key's revision has not changed.
 */
export class StreamedRead<V> implements ValueSink {
  /**
   * Resolves to the value's size, revision and TTL, or to null if the key does not exist. If its `value` is null, read
   * the chunks with `next`.
   */
  readonly outline: Promise<Outline<V> | null>;
  readonly #resolveOutline: (outline: Outline<V> | null) => void;
  readonly #admit: Admit;
  readonly #dispatcher: Dispatcher;
  readonly #operation: Operation;
  readonly #chunks: Uint8Array[] = [];
  readonly #pausedLinks: NodeLink[] = [];
  #first: Outline<unknown> | null = null;
  #received = 0;
  /** The error that ended the read, or null if it has not failed. */
  #error: KeyvalError | null = null;
  #wake: (() => void) | null = null;

  /** Starts the read. `timeoutMs` applies to each chunk separately. */
  constructor(dispatcher: Dispatcher, key: Uint8Array, timeoutMs: number, admit: Admit) {
    const { promise, resolve, reject } = Promise.withResolvers<Outline<V> | null>();
    const failed = (error: KeyvalError): void => {
      reject(error);
      this.#error = error;
      this.#wake?.();
    };
    const onReply = (outline: unknown): void => {
      if (this.#first === null) resolve(outline as Outline<V> | null);
      else if (this.#received < this.#first.size) failed(replaced());
    };
    this.outline = promise;
    this.#resolveOutline = resolve;
    this.#admit = admit;
    this.#dispatcher = dispatcher;
    this.#operation = new Operation(GETK, key, null, 0, onReply, failed);
    this.#operation.shape = Shape.outline;
    this.#operation.timeoutMs = timeoutMs;
    this.#operation.sink = this;
    this.#resetDeadline();
    dispatcher.submit(this.#operation);
  }

  /** Restarts the timeout. The timeout is suspended while the connection is paused for a slow consumer. */
  #resetDeadline(): void {
    const ms = this.#pausedLinks.length > 0 ? Number.POSITIVE_INFINITY : this.#operation.timeoutMs;
    this.#operation.deadlineMs = this.#dispatcher.ports.clock.monotonicMs() + ms;
  }

  begin({ endpoint }: NodeLink, outline: Outline<unknown>): void {
    this.#first ??= outline;
    if (outline.revision !== this.#first.revision) throw replaced();
    this.#admit(endpoint, outline.size);
    this.#resolveOutline(outline as Outline<V>);
  }

  take(link: NodeLink, { buffer, bodyStart, bodyEnd }: FrameDecoder): boolean {
    const offset = readU32(buffer, bodyStart);
    const start = bodyStart + FRAG_BYTES;
    const end = offset + bodyEnd - start;
    if (this.#first === null || offset > this.#received || end > this.#first.size) return false;
    if (end > this.#received) {
      this.#chunks.push(buffer.slice(start + this.#received - offset, bodyEnd));
      this.#received = end;
      this.#wake?.();
    }
    if (this.#chunks.length >= BUFFERED_CHUNKS_MAX) {
      this.#pausedLinks.push(link);
      link.stopReading();
    }
    this.#resetDeadline();
    return end === this.#first.size;
  }

  /**
   * Returns the next chunk. The caller must stop calling once it has received the full size of the value.
   * @throws KeyvalError if the read has failed.
   */
  async next(): Promise<Uint8Array> {
    if (this.#chunks.length === 0) {
      for (const link of this.#pausedLinks.splice(0)) link.resumeReading();
      this.#resetDeadline();
    }
    while (this.#chunks.length === 0) {
      if (this.#error !== null) throw this.#error;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    return this.#chunks.shift() as Uint8Array;
  }
}

function replaced(): KeyvalError {
  return new KeyvalError('KV_NO_QUORUM', 'the read was interrupted, and the key has changed since; read it again');
}

// Writes a large value from a stream of chunks. The key is not changed until the last chunk has arrived, and the chunks
// are not buffered for a retry. The write occupies a sequence number and an upload for its whole duration, so it needs
// its own dispatcher.

/**
 * The assumed rate at which the primary replicates the value to its backups after the last chunk. The write's timeout
 * is extended accordingly.
 */
const COPIED_BYTES_PER_MS = 4096;

interface ChunkSource {
  /** The total length of all chunks, in bytes. */
  readonly length: number;
  /** Returns the next chunk, and may reuse the previous chunk's buffer. A rejection fails the write. */
  next(): Promise<Uint8Array>;
}

export type StreamedOptions = Pick<PutOptions, 'ttlMs' | 'fence' | 'ifRevision'>;

/**
 * Like `put`, but streams the value. With a `ChunkSource`, `timeoutMs` applies to each chunk, and to the write after
 * the last chunk. A `ValueSource` sends its own chunks within one timeout, and may allow retries.
 */
export function putStreamed(
  dispatcher: Dispatcher,
  key: Key,
  chunks: ChunkSource | ValueSource,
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
    write.source = 'send' in chunks ? chunks : new Source(dispatcher, write, chunks);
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
      for (let offset = 0; offset < this.length && !givenUp();) {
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
