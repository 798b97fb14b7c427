/**
 * Wraps one HTTP request and its response. Bodies must be transferred at a minimum rate, and large buffered bodies
 * share a node-wide memory budget.
 */

import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http';
import { NO_USER } from '../../base/shares.ts';
import { KeyvalError } from '../../errors.ts';
import { FRAGMENT_BYTES } from '../../protocol/limits.ts';
import type { HttpConnection } from './http-connections.ts';

/** Bodies up to this size do not count against the memory budget, so large transfers cannot starve small requests. */
const SMALL_BYTES: number = 64 * 1024;
/**
 * Bodies up to this size are sent as a string, which Node.js writes together with the headers. For small bodies, that
 * is faster than writing two Buffers.
 */
const TEXT_BYTES = 1024;

export type NextPart = () => Uint8Array | Promise<Uint8Array>;

export class HttpExchange {
  readonly connection: HttpConnection;
  readonly method: string;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  /** The response headers as a flat list: name, value, name, value, and so on. */
  readonly responseHeaders: string[] = [];
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  #reservedBytes = 0;
  #reservedFor: number = NO_USER;
  /** True once the exchange can no longer reserve memory, because a later reservation would never be released. */
  #isFinished = false;
  #bodyReader: BodyReader | null = null;

  constructor(connection: HttpConnection, request: IncomingMessage, response: ServerResponse) {
    this.connection = connection;
    this.method = request.method as string;
    this.url = request.url as string;
    this.headers = request.headers;
    this.#request = request;
    this.#response = response;
  }

  header(name: string): string | undefined {
    return this.headers[name] as string | undefined;
  }

  /** Returns how often the request contains the header `name`, which is in lower case. */
  countHeader(name: string): number {
    const { rawHeaders } = this.#request;
    let count = 0;
    for (let index = 0; index < rawHeaders.length; index += 2) {
      const found = rawHeaders[index] as string;
      if (found.length === name.length && found.toLowerCase() === name) count += 1;
    }
    return count;
  }

  get isHttp10(): boolean {
    return this.#request.httpVersion === '1.0';
  }

  /**
   * Raises this exchange's share of the memory budget to `bytes` in total. The share is released after the response has
   * been sent.
   * @throws KeyvalError KV_OVERLOADED if the budget is exhausted.
   */
  reserve(bytes: number): void {
    if (bytes <= SMALL_BYTES || bytes <= this.#reservedBytes || this.#isFinished) return;
    const { all } = this.connection;
    if (this.#reservedBytes === 0) this.#reservedFor = this.connection.userId;
    // A growing body is one request, so its own reservation does not count against the user's share.
    all.bodyBytes.add(this.#reservedFor, -this.#reservedBytes);
    const isAdmitted = all.bodyBytes.admits(this.#reservedFor, bytes, all.limits.bodyBytesMax);
    if (isAdmitted) this.connection.reservedBytes += bytes - this.#reservedBytes;
    if (isAdmitted) this.#reservedBytes = bytes;
    all.bodyBytes.add(this.#reservedFor, this.#reservedBytes);
    if (!isAdmitted)
      throw new KeyvalError('KV_OVERLOADED', 'too many large bodies are in flight on this node; try again');
  }

  /**
   * Reads the complete request body. Memory is allocated as data arrives, not up front from Content-Length.
   * @throws KeyvalError KV_TOO_LARGE if the body exceeds `bytesMax`, KV_OVERLOADED if the memory budget is exhausted,
   *   or KV_ABORTED if the connection closes first.
   */
  body(bytesMax: number): Promise<Buffer> {
    const { connection } = this;
    const request = this.#request;
    const announced = Number(this.headers['content-length'] ?? bytesMax);
    return new Promise((resolve, reject) => {
      if (announced > bytesMax) throw tooLarge(bytesMax);
      this.#startBody();
      let body: Buffer = Buffer.alloc(0);
      let length = 0;
      const take = (chunk: Buffer): void => {
        try {
          const needed = length + chunk.length;
          if (needed > bytesMax) throw tooLarge(bytesMax);
          if (needed > body.length) body = this.#grow(body, Math.min(announced, 4 * needed));
          length += chunk.copy(body, length);
          connection.onTransferred(chunk.length);
        } catch (error) {
          request.off('data', take).off('end', end);
          body = Buffer.alloc(0);
          reject(error);
        }
      };
      const end = (): void => {
        if (connection.phase !== 'body') return reject(bodyAbortedError());
        connection.enter('work');
        resolve(body.subarray(0, length));
      };
      request.on('data', take).on('end', end);
      request.on('error', () => reject(bodyAbortedError()));
    });
  }

  /**
   * Returns a reader that streams the request body in chunks. `length` is the request's Content-Length.
   * @throws KeyvalError KV_ABORTED if the connection has closed.
   */
  streamBody(length: number): BodyReader {
    this.#startBody();
    this.#bodyReader = new BodyReader(this.connection, this.#request, length);
    return this.#bodyReader;
  }

  #startBody(): void {
    if (this.connection.parseError !== null) throw this.connection.parseError;
    if (this.#request.destroyed) throw bodyAbortedError();
    if (this.headers.expect !== undefined && this.#request.httpVersionMinor === 1) this.#response.writeContinue();
    this.connection.enter('body');
  }

  #grow(body: Buffer, bytes: number): Buffer {
    this.reserve(bytes);
    const grown = Buffer.allocUnsafe(bytes);
    body.copy(grown);
    return grown;
  }

  /**
   * Sends the response. Every exchange must get exactly one response, even if the client has disconnected, because
   * responding releases the reserved memory.
   */
  respond(status: number, body: Buffer | null): void {
    if (body !== null && body.length > SMALL_BYTES) return void this.stream(status, body.length, () => body);
    if (!this.#writeHead(status, body?.length)) return;
    if (body === null || this.method === 'HEAD') this.#response.end();
    else if (body.length <= TEXT_BYTES) this.#response.end(body.toString('latin1'), 'latin1');
    else this.#response.end(body);
  }

  /**
   * Streams a response body of `length` bytes, calling `next` whenever the previous chunk has been written. If `next`
   * throws or `mayContinue` returns false, the connection is closed, so the client sees a truncated body. Resolves when
   * the body's buffers are no longer needed.
   */
  async stream(status: number, length: number, next: NextPart, mayContinue?: () => boolean): Promise<void> {
    if (!this.#writeHead(status, length)) return;
    try {
      for (let left = this.method === 'HEAD' ? 0 : length; left > 0;) {
        const part = await next();
        for (let at = 0; at < part.length; at += SMALL_BYTES) {
          if (mayContinue?.() === false) throw bodyAbortedError();
          await this.#write(part.subarray(at, at + SMALL_BYTES));
        }
        left -= part.length;
      }
      this.#response.end();
    } catch {
      this.connection.socket.destroy();
    }
  }

  /** Starts a response of unknown length, after which the connection closes. `endOpenEnded` ends it. */
  startOpenEnded(status: number): void {
    this.connection.all.markOpenEnded(this.connection);
    if (this.#writeHead(status, undefined)) this.connection.setAwaitingPart(true);
  }

  /**
   * Sends a part of an open-ended response, and resolves to true once the socket has accepted it. Resolves to false if
   * the connection has closed, or if `signal` was aborted with only some of the part sent.
   */
  async sendPart(part: Uint8Array, signal: AbortSignal): Promise<boolean> {
    this.connection.setAwaitingPart(false);
    try {
      for (let at = 0; at < part.length; at += SMALL_BYTES) {
        if (at > 0 && signal.aborted) return false;
        await this.#write(part.subarray(at, at + SMALL_BYTES));
      }
    } catch {
      return false;
    }
    this.connection.setAwaitingPart(true);
    return true;
  }

  endOpenEnded(lastPart: string): void {
    this.connection.setAwaitingPart(false);
    if (!this.connection.isClosed) this.#response.end(lastPart);
  }

  /** Writes the status line and the headers. Returns false if the client has disconnected. */
  #writeHead(status: number, length: number | undefined): boolean {
    const { connection, responseHeaders } = this;
    const response = this.#response;
    this.#bodyReader?.discard();
    if (connection.isClosed) {
      this.#releaseMemory();
      return false;
    }
    if (!this.#request.complete && this.#hasBody) connection.isLast = true;
    if (length !== undefined) responseHeaders.push('Content-Length', `${length}`);
    if (connection.isLast) responseHeaders.push('Connection', 'close');
    if (this.#reservedBytes > 0 || (length ?? 0) > SMALL_BYTES) response.once('close', () => this.#releaseMemory());
    else this.#isFinished = true;
    connection.enter('response');
    response.writeHead(status, responseHeaders);
    return true;
  }

  get #hasBody(): boolean {
    return this.headers['transfer-encoding'] !== undefined || Number(this.headers['content-length']) > 0;
  }

  /** Writes one chunk of the response body, then yields to the event loop. */
  #write(chunk: Uint8Array): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.connection.isClosed) throw bodyAbortedError();
      this.#response.once('close', reject).write(chunk, () => {
        this.#response.off('close', reject);
        this.connection.onTransferred(chunk.length);
        setImmediate(resolve);
      });
    });
  }

  #releaseMemory(): void {
    this.#isFinished = true;
    this.connection.all.bodyBytes.add(this.#reservedFor, -this.#reservedBytes);
    this.connection.reservedBytes -= this.#reservedBytes;
    this.#reservedBytes = 0;
  }
}

/**
 * Reads an HTTP request body of known length in fixed-size chunks. The socket is read only on demand, which applies
 * backpressure to the sender.
 */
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
    const chunk = this.#chunk.subarray(0, this.#leftBytes);
    for (let filled = 0; filled < chunk.length;) {
      while (this.#rest.length === 0) await this.#waitForData();
      const copied = this.#rest.copy(chunk, filled);
      this.#rest = this.#rest.subarray(copied);
      filled += copied;
    }
    this.#leftBytes -= chunk.length;
    if (this.#leftBytes > 0) return chunk;
    while (!this.#request.readableEnded) await this.#waitForData();
    if (this.#connection.phase !== 'body') throw bodyAbortedError();
    this.#connection.enter('work');
    return chunk;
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

function bodyAbortedError(): KeyvalError {
  return new KeyvalError('KV_ABORTED', 'the connection closed before the body was complete');
}

function tooLarge(bytesMax: number): KeyvalError {
  return new KeyvalError('KV_TOO_LARGE', `the request body exceeds the limit of ${bytesMax} bytes`);
}
