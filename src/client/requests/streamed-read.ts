/**
 * Reads a large value as a stream of chunks. Backpressure pauses the whole connection, so a streamed read needs its own
 * dispatcher. After a failover, the read resumes at the same offset if the key's revision has not changed.
 */
import { readU32 } from '../../base/bytes.ts';
import { KeyvalError } from '../../errors.ts';
import { FRAG_BYTES } from '../../protocol/client-codec.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import { GETK } from '../../protocol/opcode.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { type Outline, Shape } from '../connection/reply-decoders.ts';
import type { Dispatcher } from './dispatcher.ts';
import { Operation, type ValueSink } from './operation.ts';

const BUFFERED_CHUNKS_MAX = 4;

/**
 * Called with the node's endpoint and the size of the value before the chunks are accepted. An exception fails the
 * read.
 */
type Admit = (endpoint: string, bytes: number) => void;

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
    const answered = (outline: unknown): void => {
      if (this.#first === null) resolve(outline as Outline<V> | null);
      else if (this.#received < this.#first.size) failed(replaced());
    };
    this.outline = promise;
    this.#resolveOutline = resolve;
    this.#admit = admit;
    this.#dispatcher = dispatcher;
    this.#operation = new Operation(GETK, key, null, 0, answered, failed);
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
  return new KeyvalError('KV_MOVED', 'the read was interrupted, and the key has changed since; read it again');
}
