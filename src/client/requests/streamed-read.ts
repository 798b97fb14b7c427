/**
 * A read whose value is handed on piece by piece. While the reader is behind, the connection is not read: so it needs a
 * dispatcher of its own. After a change of the primary it goes on where it was, if the key still has the same revision.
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

/** Is told which node is about to send how much; what it throws ends the read. */
type Admit = (endpoint: string, bytes: number) => void;

export class StreamedRead<V> implements ValueSink {
  /** Null: the key is absent. Where it has no value, `next` gives that. */
  readonly outline: Promise<Outline<V> | null>;
  readonly #tell: (outline: Outline<V> | null) => void;
  readonly #admit: Admit;
  readonly #dispatcher: Dispatcher;
  readonly #operation: Operation;
  readonly #pieces: Uint8Array[] = [];
  readonly #stopped: NodeLink[] = [];
  #first: Outline<unknown> | null = null;
  #received = 0;
  /** Why no further piece will come. */
  #end: KeyvalError | null = null;
  #wake: (() => void) | null = null;

  /** `timeoutMs`: for each piece. */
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

  /** The reader's time is not the node's. */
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

  /** To be called until the value's size is reached. @throws KeyvalError */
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
