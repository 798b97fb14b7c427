/**
 * A pipelined RESP2 connection, through which `keyval import` reads a Redis server. Client libraries buffer each reply
 * entirely, and a key can grow after its size was checked. This client discards what exceeds a limit as it arrives.
 * Strings are Latin-1, with one character for each byte. A bulk string outside an array is a Buffer, to save copies.
 */
import { connect, isIP, type Socket } from 'node:net';
import { connect as connectTls, type SecureContext, type TLSSocket } from 'node:tls';
import type { Address } from '../../base/ports.ts';
import { type Code, KeyvalError } from '../../errors.ts';
import { reasonOf } from '../tls/tls-context.ts';

export class RedisError {
  readonly text: string;
  /** The first word of the text, such as WRONGTYPE. */
  readonly code: string;

  constructor(text: string) {
    this.text = text;
    this.code = /^[A-Z]*/.exec(text)?.[0] ?? '';
  }
}

/** Replaces a reply that did not fit the limit. */
export const DISCARDED: unique symbol = Symbol('discarded');
export type RedisReply = string | Buffer | number | null | RedisError | typeof DISCARDED | RedisReply[];

export interface RedisClientOptions extends Address {
  /** The server's URL without credentials. */
  readonly name: string;
  readonly tls: SecureContext | null;
  /** The longest silence while a reply is pending. */
  readonly timeoutMs: number;
  /** The default for `bytesMax` in `send`. */
  readonly replyBytesMax: number;
}

/** What each element of an array counts in addition to its text. */
const ELEMENT_BYTES = 4;
const LINE_BYTES_MAX = 65_536;
const DEPTH_MAX = 8;

/** A parser that yields whenever it needs the next chunk of input. */
type Parser<T> = Generator<void, T, Buffer>;

export class RedisClient implements Disposable {
  readonly #options: RedisClientOptions;
  readonly #socket: Socket;
  readonly #chunks: AsyncIterator<Buffer>;
  #input: Buffer = Buffer.alloc(0);
  #at = 0;
  #bytesLeft = 0;

  /** Starts to connect. The first `send` reports a failure to do so. */
  constructor(options: RedisClientOptions, signal: AbortSignal) {
    const { host, port, tls, timeoutMs } = options;
    const verification = { rejectUnauthorized: true, ...(isIP(host) === 0 && { servername: host }) };
    const socket = tls === null ? connect(port, host) : connectTls(port, host, { ...verification, secureContext: tls });
    const silence = `no reply for ${timeoutMs / 1000} s; check the server, or raise --timeout`;
    socket.setNoDelay().on('timeout', () => socket.destroy(this.#error('KV_DEADLINE', silence)));
    socket.on('error', () => undefined); // The iterator reports the error.
    signal.addEventListener('abort', () => socket.destroy());
    this.#options = options;
    this.#socket = socket;
    this.#chunks = socket[Symbol.asyncIterator]();
  }

  /**
   * Sends commands in one round trip and returns their replies. Calls must not overlap. `bytesMax` limits the bulk
   * strings and arrays in all replies together, and strings are truncated to `stringBytesMax`.
   * @throws KeyvalError KV_UNREACHABLE, KV_DEADLINE, KV_TLS or KV_BAD_FRAME, after which the client is unusable.
   */
  async send(
    commands: readonly (readonly string[])[],
    bytesMax: number = this.#options.replyBytesMax,
    stringBytesMax: number = Infinity,
  ): Promise<RedisReply[]> {
    let text = '';
    for (const args of commands) {
      text += `*${args.length}\r\n`;
      for (const arg of args) text += `$${arg.length}\r\n${arg}\r\n`;
    }
    this.#socket.setTimeout(this.#options.timeoutMs).write(text, 'latin1');
    const replies: RedisReply[] = [];
    for (let left = bytesMax; replies.length < commands.length;) {
      this.#bytesLeft = left;
      const parser = this.#parseReply(stringBytesMax, 0);
      let step = parser.next();
      while (!step.done) step = parser.next(await this.#receive());
      replies.push(this.#bytesLeft < 0 ? DISCARDED : step.value);
      if (this.#bytesLeft >= 0) left = this.#bytesLeft;
    }
    this.#socket.setTimeout(0);
    return replies;
  }

  [Symbol.dispose](): void {
    this.#socket.destroy();
  }

  async #receive(): Promise<Buffer> {
    const advice = 'check that the server is running, and whether it needs redis:// or rediss://';
    const next = await this.#chunks.next().catch((cause: NodeJS.ErrnoException) => {
      if (cause instanceof KeyvalError) throw cause;
      if ((this.#socket as TLSSocket).authorizationError || cause.code?.startsWith('ERR_SSL_'))
        throw this.#error('KV_TLS', `${reasonOf(cause)}; check the URL, --redis-ca, --redis-cert and --redis-key`);
      throw this.#error('KV_UNREACHABLE', `${cause.code ?? cause.message}; ${advice}`);
    });
    if (next.done) throw this.#error('KV_UNREACHABLE', `it closed the connection; ${advice}`);
    return next.value;
  }

  *#parseReply(stringBytesMax: number, depth: number): Parser<RedisReply> {
    let end = this.#input.indexOf(0x0a, this.#at);
    while (end < 0 && this.#input.length - this.#at < LINE_BYTES_MAX) {
      this.#input = Buffer.concat([this.#input.subarray(this.#at), yield]);
      this.#at = 0;
      end = this.#input.indexOf(0x0a);
    }
    const type = end < 0 ? '' : String.fromCharCode(this.#input[this.#at] as number);
    const line = this.#input.toString('latin1', this.#at + 1, end - 1);
    this.#at = end + 1;
    if (type === '+') return line;
    if (type === '-') return new RedisError(line);
    const number = Number(line);
    if (!/[:$*]/.test(type) || !Number.isInteger(number) || depth > DEPTH_MAX)
      throw this.#error('KV_BAD_FRAME', 'its reply is not in the Redis protocol; check the host and the port');
    if (type === ':') return number;
    if (number < 0) return null;
    if (type === '$') return yield* this.#parseString(number, Math.min(number, stringBytesMax));
    const elements: RedisReply[] = [];
    this.#bytesLeft -= number * ELEMENT_BYTES;
    for (let left = number; left > 0; left -= 1) {
      const element = yield* this.#parseReply(stringBytesMax, depth + 1);
      if (this.#bytesLeft >= 0) elements.push(element instanceof Buffer ? element.toString('latin1') : element);
    }
    return elements;
  }

  /** Consumes `length` bytes and their line ending. Returns the first `wanted` bytes if they fit the limit. */
  *#parseString(length: number, wanted: number): Parser<Buffer> {
    this.#bytesLeft -= wanted;
    const bytes = Buffer.allocUnsafe(this.#bytesLeft < 0 ? 0 : wanted);
    for (let filled = 0, end = this.#at + length + 2; ; this.#at = 0) {
      filled += this.#input.copy(bytes, filled, this.#at);
      this.#at = end;
      if (end <= this.#input.length) return bytes;
      end -= this.#input.length;
      this.#input = yield;
    }
  }

  #error(code: Code, problem: string): KeyvalError {
    return new KeyvalError(code, `cannot read ${this.#options.name}: ${problem}`);
  }
}
