/** The codecs that convert values to and from bytes: UTF-8 strings, raw buffers and JSON. */
import { KeyvalError } from '../../errors.ts';

/**
 * Converts values to and from the bytes that the cluster stores. Pass one as the `codec` option of `connect`.
 * @example
 * ```ts
 * const dates: Codec<Date> = {
 *   encode: (date) => new TextEncoder().encode(date.toISOString()),
 *   decode: (bytes, start, end) => new Date(new TextDecoder().decode(bytes.subarray(start, end))),
 * };
 * const kv = await connect({ codec: dates });
 * ```
 */
export interface Codec<V> {
  /** Returns the bytes of a value. The bytes must not be modified until the request has settled. */
  encode(value: V): Uint8Array;
  /**
   * Decodes the value in `bytes[start, end)`. The client reuses the array, so copy any bytes that the result retains.
   */
  decode(bytes: Uint8Array, start: number, end: number): V;
}

const encoder = new TextEncoder();

/**
 * The size of the shared buffer into which short strings are encoded back to back. Allocating a buffer for each value
 * would cost more than the rest of a put.
 */
const SHARED_BUFFER_BYTES: number = 64 * 1024;
const SHORT_TEXT_MAX = 1024;
let sharedBuffer = new Uint8Array(SHARED_BUFFER_BYTES);
let sharedBufferUsed = 0;

/** Encodes a short ASCII string into the shared buffer. Returns null if the string is too long or is not ASCII. */
function encodeShort(text: string): Uint8Array | null {
  const { length } = text;
  if (length > SHORT_TEXT_MAX) return null;
  if (sharedBufferUsed + length > SHARED_BUFFER_BYTES) {
    sharedBuffer = new Uint8Array(SHARED_BUFFER_BYTES);
    sharedBufferUsed = 0;
  }
  const bytes = sharedBuffer;
  const start = sharedBufferUsed;
  for (let at = 0; at < length; at += 1) {
    const code = text.charCodeAt(at);
    if (code > 127) return null;
    bytes[start + at] = code;
  }
  sharedBufferUsed = start + length;
  return new Uint8Array(bytes.buffer, start, length);
}

/** Decodes UTF-8 strings from received chunks. It creates one Buffer view per chunk instead of one per value. */
export class TextReader {
  #chunk: Uint8Array | null = null;
  #view: Buffer = Buffer.alloc(0);

  read(bytes: Uint8Array, start: number, end: number): string {
    if (bytes !== this.#chunk) {
      this.#chunk = bytes;
      this.#view = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    }
    return this.#view.toString('utf8', start, end);
  }
}

const reader = new TextReader();

export const stringCodec: Codec<string> = {
  encode: (value) => {
    if (typeof value !== 'string')
      throw new KeyvalError(
        'KV_USAGE',
        `value must be a string, got ${describe(value)}; use codec 'json' for other types`,
      );
    const short = encodeShort(value);
    if (short !== null) return short;
    if (!value.isWellFormed())
      throw new KeyvalError('KV_USAGE', 'the value contains a lone surrogate, which UTF-8 cannot encode');
    return encoder.encode(value);
  },
  decode: (bytes, start, end) => reader.read(bytes, start, end),
};

export const bufferCodec: Codec<Uint8Array> = {
  encode: (value) => {
    if (!(value instanceof Uint8Array))
      throw new KeyvalError('KV_USAGE', `value must be a Buffer or Uint8Array, got ${describe(value)}`);
    return value;
  },
  decode: (bytes, start, end) => Buffer.from(bytes.subarray(start, end)),
};

export const jsonCodec: Codec<unknown> = {
  encode: (value) => {
    const text = jsonOf(value); // JSON.stringify escapes lone surrogates, so they survive the round trip.
    if (text === undefined) throw new KeyvalError('KV_USAGE', `JSON cannot represent ${describe(value)}`);
    return encodeShort(text) ?? encoder.encode(text);
  },
  decode: (bytes, start, end) => {
    try {
      return JSON.parse(reader.read(bytes, start, end));
    } catch (error) {
      throw decodeError(error);
    }
  },
};

function jsonOf(value: unknown): string | undefined {
  try {
    return JSON.stringify(value);
  } catch (cause) {
    const [why = ''] = (cause instanceof Error ? cause.message : String(cause)).split('\n');
    const text = why.includes('BigInt')
      ? 'a bigint, such as a token or revision; convert it to a string'
      : `the value: ${why}`;
    throw new KeyvalError('KV_USAGE', `JSON cannot represent ${text}`, { cause });
  }
}

/** Wraps an exception from a codec's `decode` in a KV_USAGE error. A KeyvalError is returned unchanged. */
export function decodeError(cause: unknown): KeyvalError {
  if (cause instanceof KeyvalError) return cause;
  const text = cause instanceof Error ? cause.message : String(cause);
  return new KeyvalError('KV_USAGE', `the codec cannot decode the stored value: ${text}`, { cause });
}

function describe(value: unknown): string {
  if (value === null) return 'null';
  return typeof value === 'object' ? (value.constructor?.name ?? 'an object') : typeof value;
}
