/**
 * Reads a large value as a stream of chunks. Backpressure pauses the whole connection, so a streamed read needs its own
 * dispatcher. After a failover, the read resumes at the same offset if the key's revision has not changed.
 */
import { readU32 } from '../../base/bytes.ts';
import { KeyvalError } from '../../errors.ts';
import { FRAG_BYTES } from '../../protocol/client-codec.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import { GETK } from '../../protocol/opcode.ts';
import { type Outline, Shape } from '../connection/answers.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Dispatcher } from './dispatcher.ts';
import { Operation, type ValueSink } from './operation.ts';

const PIECES_AHEAD = 4;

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
  readonly #tell: (outline: Outline<V> | null) => void;
  readonly #admit: Admit;
  readonly #dispatcher: Dispatcher;
  readonly #operation: Operation;
  readonly #pieces: Uint8Array[] = [];
  readonly #stopped: NodeLink[] = [];
  #first: Outline<unknown> | null = null;
  #received = 0;
  /** The error that ended the read, or null if it has not failed. */
  #end: KeyvalError | null = null;
  #wake: (() => void) | null = null;

  /** Starts the read. `timeoutMs` applies to each chunk separately. */
  constructor(dispatcher: Dispatcher, key: Uint8Array, timeoutMs: number, admit: Admit) {
    const { promise, resolve, reject } = Promise.withResolvers<Outline<V> | null>();
    const failed = (error: KeyvalError): void => {
      reject(error);
      this.#end = error;
      this.#wake?.();
    };
    const answered = (outline: unknown): void => {
      if (this.#first === null) resolve(outline as Outline<V> | null);
      else if (this.#received < this.#first.size) failed(replaced());
    };
    this.outline = promise;
    this.#tell = resolve;
    this.#admit = admit;
    this.#dispatcher = dispatcher;
    this.#operation = new Operation(GETK, key, null, 0, answered, failed);
    this.#operation.shape = Shape.outline;
    this.#operation.timeoutMs = timeoutMs;
    this.#operation.sink = this;
    this.#allowTime();
    dispatcher.submit(this.#operation);
  }

  /** Restarts the timeout. The timeout is suspended while the connection is paused for a slow consumer. */
  #allowTime(): void {
    const ms = this.#stopped.length > 0 ? Number.POSITIVE_INFINITY : this.#operation.timeoutMs;
    this.#operation.deadlineMs = this.#dispatcher.ports.clock.monotonicMs() + ms;
  }

  begin({ endpoint }: NodeLink, outline: Outline<unknown>): void {
    this.#first ??= outline;
    if (outline.revision !== this.#first.revision) throw replaced();
    this.#admit(endpoint, outline.size);
    this.#tell(outline as Outline<V>);
  }

  take(link: NodeLink, { buffer, bodyStart, bodyEnd }: FrameDecoder): boolean {
    const offset = readU32(buffer, bodyStart);
    const start = bodyStart + FRAG_BYTES;
    const end = offset + bodyEnd - start;
    if (this.#first === null || offset > this.#received || end > this.#first.size) return false;
    if (end > this.#received) {
      this.#pieces.push(buffer.slice(start + this.#received - offset, bodyEnd));
      this.#received = end;
      this.#wake?.();
    }
    if (this.#pieces.length >= PIECES_AHEAD) {
      this.#stopped.push(link);
      link.stopReading();
    }
    this.#allowTime();
    return end === this.#first.size;
  }

  /**
   * Returns the next chunk. The caller must stop calling once it has received the full size of the value.
   * @throws KeyvalError if the read has failed.
   */
  async next(): Promise<Uint8Array> {
    if (this.#pieces.length === 0) {
      for (const link of this.#stopped.splice(0)) link.readOn();
      this.#allowTime();
    }
    while (this.#pieces.length === 0) {
      if (this.#end !== null) throw this.#end;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    return this.#pieces.shift() as Uint8Array;
  }
}

function replaced(): KeyvalError {
  return new KeyvalError('KV_MOVED', 'the read was interrupted, and the key has changed since; read it again');
}
