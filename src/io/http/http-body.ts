/**
 * Reads an HTTP request body of known length in fixed-size chunks. The socket is read only on demand, which applies
 * backpressure to the sender.
 */
import type { IncomingMessage } from 'node:http';
import { KeyvalError } from '../../errors.ts';
import { FRAGMENT_BYTES } from '../../protocol/limits.ts';
import type { HttpConnection } from './http-connections.ts';

export class BodyReader {
  readonly #connection: HttpConnection;
  readonly #request: IncomingMessage;
  readonly #chunk: Uint8Array = new Uint8Array(FRAGMENT_BYTES);
  /** Received bytes that have not been copied into a chunk yet. */
  #rest: Buffer = Buffer.alloc(0);
  #leftBytes: number;
  #wake: (() => void) | null = null;

  constructor(connection: HttpConnection, request: IncomingMessage, length: number) {
    this.#connection = connection;
    this.#request = request;
    this.#leftBytes = length;
    request.on('data', (chunk: Buffer) => {
      request.pause();
      connection.onTransferred(chunk.length);
      this.#rest = chunk;
      this.#wake?.();
    });
    for (const event of ['end', 'close']) request.on(event, () => this.#wake?.());
  }

  /**
   * Returns the next chunk, which is valid until the next call. The last chunk is returned only after the request has
   * ended without an error.
   * @throws KeyvalError KV_ABORTED if the connection closes first.
   */
  async next(): Promise<Uint8Array> {
    const piece = this.#chunk.subarray(0, this.#leftBytes);
    for (let filled = 0; filled < piece.length; ) {
      while (this.#rest.length === 0) await this.#waitForData();
      const copied = this.#rest.copy(piece, filled);
      this.#rest = this.#rest.subarray(copied);
      filled += copied;
    }
    this.#leftBytes -= piece.length;
    if (this.#leftBytes > 0) return piece;
    while (!this.#request.readableEnded) await this.#waitForData();
    if (this.#connection.phase !== 'body') throw bodyAbortedError();
    this.#connection.enter('work');
    return piece;
  }

  #waitForData(): Promise<void> {
    if (this.#request.destroyed || this.#connection.phase !== 'body') throw bodyAbortedError();
    this.#request.resume();
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }

  /** Reads and discards the rest of the body, so that the client can finish sending and read the response. */
  discard(): void {
    this.#request.removeAllListeners('data').resume();
  }
}

export function bodyAbortedError(): KeyvalError {
  return new KeyvalError('KV_ABORTED', 'the connection closed before the body was complete');
}
