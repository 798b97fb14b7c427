/**
 * A minimal Redis client for tests and tools. Unlike a real one, it sends nothing by itself, never retries, and shows
 * the exact bytes of a reply. Strings have one byte in each character.
 */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { parseAddress } from '../src/base/address.ts';
import type { Address } from '../src/base/ports.ts';

/** A decoded reply. A simple string starts with `+`, an error with `-` and a double with `,`. A map is a flat array. */
export type Value = null | string | number | bigint | Value[];
export type Argument = string | number;

export function encodeCommand(args: readonly Argument[]): string {
  return `*${args.length}\r\n${args.map((argument) => `$${`${argument}`.length}\r\n${argument}\r\n`).join('')}`;
}

/**
 * Decodes the reply at `text[start]`, and returns it with the offset of its end. If the reply is incomplete, returns a
 * length that `text` must at least reach.
 */
function decodeAt(text: string, start: number): { value: Value; end: number } | number {
  const lineEnd = text.indexOf('\r\n', start);
  if (lineEnd < 0) return text.length + 1;
  const [type = '', line] = [text[start], text.slice(start + 1, lineEnd)];
  let end = lineEnd + 2;
  if (type === '+' || type === '-') return { value: type + line, end };
  if (type === ':') return { value: Number.isSafeInteger(Number(line)) ? Number(line) : BigInt(line), end };
  if (type === '_' || (line === '-1' && '$*'.includes(type))) return { value: null, end };
  if (type === '$' || type === '=') {
    end += Number(line) + 2;
    return end > text.length ? end : { value: text.slice(lineEnd + 2, end - 2), end };
  }
  if (',(#'.includes(type)) return { value: type + line, end };
  if (!'*>%~'.includes(type)) throw new Error(`unexpected reply: ${JSON.stringify(text.slice(start, lineEnd))}`);
  const value: Value[] = [];
  for (let left = Number(line) * (type === '%' ? 2 : 1); left > 0; left -= 1) {
    const item = decodeAt(text, end);
    if (typeof item === 'number') return item;
    value.push(item.value);
    end = item.end;
  }
  return { value, end };
}

export function decodeReply(text: string): Value {
  return (decodeAt(text, 0) as { value: Value }).value;
}

/** Returns the bytes of each item of an array, set or map. */
export function itemsOf(text: string): string[] {
  const items: string[] = [];
  for (let at = text.indexOf('\r\n') + 2; at < text.length;) {
    const { end } = decodeAt(text, at) as { end: number };
    items.push(text.slice(at, end));
    at = end;
  }
  return items;
}

export class RespClient implements Disposable {
  readonly socket: Socket;
  readonly closed: Promise<void>;
  /** The replies and messages that have arrived before `next` asked for them. */
  readonly unread: string[] = [];
  readonly #readers: PromiseWithResolvers<string>[] = [];
  #text = '';
  #neededLength = 0;

  static async connect(address: string): Promise<RespClient> {
    const socket = connect({ ...(parseAddress(address) as Address), noDelay: true });
    await once(socket, 'connect');
    return new RespClient(socket);
  }

  constructor(socket: Socket) {
    this.socket = socket;
    socket
      .on('error', () => undefined)
      .setEncoding('latin1')
      .on('data', (text: string) => this.#receive(text));
    this.closed = new Promise((resolve) => socket.once('close', () => resolve()));
    void this.closed.then(() => {
      for (const { reject } of this.#readers.splice(0)) reject(new Error('the connection has closed'));
    });
  }

  #receive(text: string): void {
    this.#text += text;
    while (this.#text.length >= this.#neededLength) {
      const reply = decodeAt(this.#text, 0);
      this.#neededLength = typeof reply === 'number' ? reply : 0;
      if (typeof reply === 'number') return;
      (this.#readers.shift()?.resolve ?? ((raw: string) => this.unread.push(raw)))(this.#text.slice(0, reply.end));
      this.#text = this.#text.slice(reply.end);
    }
  }

  /** Returns the bytes of the next reply or message. */
  nextRaw(): Promise<string> {
    if (this.unread.length > 0) return Promise.resolve(this.unread.shift() as string);
    if (this.socket.closed) return Promise.reject(new Error('the connection has closed'));
    const reader = Promise.withResolvers<string>();
    this.#readers.push(reader);
    return reader.promise;
  }

  next(): Promise<Value> {
    return this.nextRaw().then(decodeReply);
  }

  /** Sends commands with one write, without reading their replies. */
  send(...commands: readonly (readonly Argument[])[]): void {
    this.socket.write(commands.map(encodeCommand).join(''), 'latin1');
  }

  call(...args: readonly Argument[]): Promise<Value> {
    this.send(args);
    return this.next();
  }

  /** Sends commands with one write, and returns their replies. */
  pipeline(...commands: readonly (readonly Argument[])[]): Promise<Value[]> {
    this.send(...commands);
    return Promise.all(commands.map(() => this.next()));
  }

  [Symbol.dispose](): void {
    this.socket.destroy();
  }
}
