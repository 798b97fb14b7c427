/** One HTTP request and its answer. Bodies go in pieces, at a least rate, and within a budget that all requests share. */
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http';
import { KeyvalError } from '../errors.ts';
import type { HttpConnection } from './http-connections.ts';

/** A body up to this size needs no budget, so that large ones never keep small ones out. */
const SMALL_BYTES: number = 64 * 1024;
/** As text a body leaves in one write with the head; up to here that is faster than two buffers. */
const TEXT_BYTES = 1024;

export class HttpExchange {
  readonly connection: HttpConnection;
  readonly method: string;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  /** Of the answer: name, value, name, value. */
  readonly answerHeaders: string[] = [];
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  #reservedBytes = 0;
  #isAnswered = false;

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

  /** Takes so many bytes in all from the budget, until the answer has left. @throws KeyvalError KV_OVERLOADED */
  reserve(bytes: number): void {
    if (bytes <= SMALL_BYTES || bytes <= this.#reservedBytes || this.#isAnswered) return;
    const { all } = this.connection;
    if (all.bodyBytes + bytes - this.#reservedBytes > all.limits.bodyBytesMax)
      throw new KeyvalError('KV_OVERLOADED', 'too many large bodies are under way at this node; try again');
    all.bodyBytes += bytes - this.#reservedBytes;
    this.#reservedBytes = bytes;
  }

  /** Memory is taken as bytes come, not as they are announced. @throws KeyvalError KV_TOO_LARGE, KV_OVERLOADED, KV_ABORTED */
  body(bytesMax: number): Promise<Buffer> {
    const { connection } = this;
    const request = this.#request;
    const announced = Number(this.headers['content-length'] ?? bytesMax);
    return new Promise((resolve, reject) => {
      if (announced > bytesMax) throw tooLarge(bytesMax);
      if (connection.damage !== null) throw connection.damage;
      if (request.destroyed) throw brokenOff();
      if (this.headers.expect !== undefined && request.httpVersionMinor === 1) this.#response.writeContinue();
      let body: Buffer = Buffer.alloc(0);
      let length = 0;
      const take = (chunk: Buffer): void => {
        try {
          const needed = length + chunk.length;
          if (needed > bytesMax) throw tooLarge(bytesMax);
          if (needed > body.length) body = this.#grown(body, Math.min(announced, 4 * needed));
          length += chunk.copy(body, length);
          connection.moved(chunk.length);
        } catch (error) {
          request.off('data', take).off('end', end);
          body = Buffer.alloc(0);
          reject(error);
        }
      };
      const end = (): void => {
        if (connection.phase !== 'body') return reject(brokenOff());
        connection.enter('work');
        resolve(body.subarray(0, length));
      };
      connection.enter('body');
      request.on('data', take).on('end', end);
      request.on('error', () => reject(brokenOff()));
    });
  }

  #grown(body: Buffer, bytes: number): Buffer {
    this.reserve(bytes);
    const grown = Buffer.allocUnsafe(bytes);
    body.copy(grown);
    return grown;
  }

  /** Every exchange is answered once, also when its caller has left: that gives its budget back. */
  answer(status: number, body: Buffer | null): void {
    const { connection, answerHeaders } = this;
    const response = this.#response;
    this.#isAnswered = true;
    if (connection.isOver) return this.#giveBack();
    if (!this.#request.complete && this.#hasBody) connection.isLast = true;
    if (body !== null) answerHeaders.push('Content-Length', `${body.length}`);
    if (connection.isLast) answerHeaders.push('Connection', 'close');
    if (this.#reservedBytes > 0) response.once('close', () => this.#giveBack());
    connection.enter('answer');
    response.sendDate = false;
    response.writeHead(status, answerHeaders);
    if (body === null || this.method === 'HEAD') response.end();
    else if (body.length <= TEXT_BYTES) response.end(body.toString('latin1'), 'latin1');
    else this.#send(body);
  }

  get #hasBody(): boolean {
    return this.headers['transfer-encoding'] !== undefined || Number(this.headers['content-length']) > 0;
  }

  #send(rest: Buffer): void {
    if (rest.length <= SMALL_BYTES) return void this.#response.end(rest);
    this.#response.write(rest.subarray(0, SMALL_BYTES), (error) => {
      if (error) return;
      this.connection.moved(SMALL_BYTES);
      setImmediate(() => this.#send(rest.subarray(SMALL_BYTES)));
    });
  }

  #giveBack(): void {
    this.connection.all.bodyBytes -= this.#reservedBytes;
    this.#reservedBytes = 0;
  }
}

function tooLarge(bytesMax: number): KeyvalError {
  return new KeyvalError('KV_TOO_LARGE', `the body of this request may have at most ${bytesMax} bytes`);
}

function brokenOff(): KeyvalError {
  return new KeyvalError('KV_ABORTED', 'the connection ended before the body did');
}
