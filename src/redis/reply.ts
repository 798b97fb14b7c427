/**
 * The replies of Redis commands, and their encoding in RESP2 and RESP3. Throughout the gateway, a string holds one byte
 * in each character (Latin-1), so keys and values are binary-safe.
 */

/** A simple string, such as `OK`. */
export class Status {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** An error reply. Its message starts with the Redis error code, such as `ERR`. */
export class ReplyError extends Error {}

/** Rejects a command that a standalone Redis would run: its keys span hash tags, or it exceeds a limit. */
export class RestrictionError extends ReplyError {
  /** The cause for the log. It names no key, because keys such as session IDs are secret. */
  readonly reason: string;
  /** True once the rejection has been counted, because several replies can report it. */
  isCounted = false;

  constructor(message: string, reason: string) {
    super(message);
    this.reason = reason;
  }
}

/** Rejects a command for its size or time. The code is not ERR, which phpredis would return as `false` (X22). */
export class TooLargeError extends RestrictionError {
  constructor(problem: string, reason = 'it exceeds a size limit') {
    super(`TOOLARGE ${problem}`, reason);
  }
}

/** An array of pairs in RESP3, and a flat array in RESP2. */
export class ReplyPairs {
  readonly entries: readonly (readonly [Reply, Reply])[];

  constructor(entries: readonly (readonly [Reply, Reply])[]) {
    this.entries = entries;
  }
}

/** A map in RESP3, and a flat array of keys and values in RESP2. */
export class ReplyMap extends ReplyPairs {}

/** A set in RESP3, and an array in RESP2. */
export class ReplySet {
  readonly items: readonly Reply[];

  constructor(items: readonly Reply[]) {
    this.items = items;
  }
}

/** A double in RESP3, and a bulk string in RESP2. */
export class ReplyDouble {
  readonly value: number;

  constructor(value: number) {
    this.value = value;
  }
}

/** A reply whose encoding is given for each protocol version. */
export class Encoded {
  readonly resp2: string;
  readonly resp3: string;

  constructor(resp2: string, resp3: string) {
    this.resp2 = resp2;
    this.resp3 = resp3;
  }
}

/** A string is a bulk string, a number or bigint is an integer, and null is the missing bulk string. */
export type Reply =
  | null
  | string
  | number
  | bigint
  | Status
  | ReplyError
  | ReplyPairs
  | ReplySet
  | ReplyDouble
  | Encoded
  | readonly Reply[];

export type Protocol = 2 | 3;

export const OK: Status = new Status('OK');
export const NULL_ARRAY: Encoded = new Encoded('*-1\r\n', '_\r\n');

export function encodeReply(reply: Reply, protocol: Protocol): string {
  if (typeof reply === 'string') return `$${reply.length}\r\n${reply}\r\n`;
  if (reply === OK) return '+OK\r\n';
  if (reply === null) return protocol === 2 ? '$-1\r\n' : '_\r\n';
  if (typeof reply !== 'object') return `:${reply}\r\n`;
  if (reply instanceof Status) return `+${oneLine(reply.text)}\r\n`;
  if (reply instanceof ReplyError) return `-${errorLineOf(reply)}\r\n`;
  if (reply instanceof Encoded) return protocol === 2 ? reply.resp2 : reply.resp3;
  if (reply instanceof ReplyDouble)
    return protocol === 2 ? encodeReply(formatDouble(reply.value), 2) : `,${formatDouble(reply.value)}\r\n`;
  if (reply instanceof ReplySet)
    return `${protocol === 2 ? '*' : '~'}${reply.items.length}\r\n${encodeAll(reply.items, protocol)}`;
  if (!(reply instanceof ReplyPairs)) return `*${reply.length}\r\n${encodeAll(reply, protocol)}`;
  const { entries } = reply;
  if (protocol === 3 && !(reply instanceof ReplyMap)) return encodeReply(entries, 3);
  const head = protocol === 2 ? `*${2 * entries.length}` : `%${entries.length}`;
  return `${head}\r\n${entries.map((entry) => encodeAll(entry, protocol)).join('')}`;
}

/** Formats a double as Redis 7.2 does. */
export function formatDouble(value: number): string {
  if (value < 0 || Object.is(value, -0)) return `-${formatDouble(-value)}`;
  if (Number.isSafeInteger(value) || (value >= 1e-3 && value < 1e4)) return `${value}`;
  if (!Number.isFinite(value)) return Number.isNaN(value) ? 'nan' : 'inf';
  if (Number.isInteger(value) && value <= 2 ** 62) return `${BigInt(value)}`;
  const scientific = value.toExponential();
  const end = scientific.indexOf('e');
  const digits = scientific[0] + scientific.slice(2, end);
  const decimals = digits.length - 1 - Number(scientific.slice(end + 1));
  if (decimals <= 0) return decimals > -8 ? digits + '0'.repeat(-decimals) : scientific;
  return decimals < 7 ? `${value}` : scientific;
}

/** An encoded reply, as one string or as several that are sent in order. */
export type Parts = string | readonly string[];

const SEPARATE_BYTES_MIN: number = 16 * 1024;

/** Like `encodeReply`, but a long value remains a separate string, because writing a concatenation would copy it. */
export function encodeParts(reply: Reply, protocol: Protocol): Parts {
  if (!hasLongValue(reply)) return encodeReply(reply, protocol);
  if (typeof reply === 'string') return [`$${reply.length}\r\n`, reply, '\r\n'];
  const items = reply as readonly Reply[];
  return [`*${items.length}\r\n`, ...items.flatMap((item) => encodeParts(item, protocol))];
}

function hasLongValue(reply: Reply): boolean {
  if (typeof reply === 'string') return reply.length >= SEPARATE_BYTES_MIN;
  return Array.isArray(reply) && reply.some(hasLongValue);
}

/** Encodes a message that the client has not requested. In RESP2, it is an ordinary array. */
export function encodePush(items: readonly Reply[], protocol: Protocol): string {
  return `${protocol === 2 ? '*' : '>'}${items.length}\r\n${encodeAll(items, protocol)}`;
}

/** Returns text for people to read, which RESP3 marks as a verbatim string. */
export function verbatim(text: string): Encoded {
  return new Encoded(encodeReply(text, 2), `=${text.length + 4}\r\ntxt:${text}\r\n`);
}

const { latin1Slice } = Buffer.prototype as unknown as {
  latin1Slice(this: Uint8Array, start: number, end: number): string;
};

/** Returns `bytes[start, end)` in the gateway's representation, without creating a Buffer for them. */
export function latin1Of(bytes: Uint8Array, start: number, end: number): string {
  return latin1Slice.call(bytes, start, end);
}

/** Converts ordinary text to the gateway's representation of its UTF-8 bytes. */
export function bytesOfText(text: string): string {
  return Buffer.from(text).toString('latin1');
}

/** Decodes an argument as UTF-8 text. */
export function textOfBytes(bytes: string): string {
  return Buffer.from(bytes, 'latin1').toString();
}

function encodeAll(replies: readonly Reply[], protocol: Protocol): string {
  let text = '';
  for (const reply of replies) text += encodeReply(reply, protocol);
  return text;
}

/** Replaces line breaks, with which a client's text could otherwise forge further replies. */
function oneLine(text: string): string {
  return text.replace(/[\r\n]/g, ' ');
}

/** Returns the text of an error as clients and scripts see it: on one line, and without final line breaks. */
export function errorLineOf({ message: text }: ReplyError): string {
  let end = text.length;
  while (text[end - 1] === '\r' || text[end - 1] === '\n') end -= 1;
  return oneLine(text.slice(0, end));
}
