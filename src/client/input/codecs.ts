/**
 * The codecs that convert values to and from bytes (UTF-8 strings, raw buffers and JSON), and the encoding of the
 * values, TTLs and increments in requests.
 */
import { isUtf8 } from 'node:buffer';
import { types } from 'node:util';
import { describeValue } from '../../base/option-table.ts';
import { PackedError, packedTypeOf } from '../../base/packed.ts';
import { printable } from '../../base/printable.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { isMarker } from './cached-markers.ts';
import type { Key } from './key-buffer.ts';
import { withKeyInMessage } from './key-in-errors.ts';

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
  /**
   * @internal True for the codecs of keyval's own readers, such as recipes, gateways and the CLI. They see the keys as
   * they are stored, including keyval's own records, and their watches report a large value as null.
   */
  readonly isRaw?: true;
}

/**
 * The type `T`, in a position from which the compiler does not infer it. The type argument of a read must be written
 * out, because nothing checks it. TypeScript's own `NoInfer` would require version 5.4.
 */
export type Stated<T> = [T][T extends unknown ? 0 : never];

const encoder = new TextEncoder();

/**
 * The size of the shared buffer into which short strings are encoded back to back. Allocating a buffer for each value
 * would cost more than the rest of a put.
 */
const SHARED_BUFFER_BYTES: number = 64 * 1024;
export const SHORT_TEXT_MAX = 1024;
/** `Buffer.write` has a fixed cost, so a loop is faster for strings up to this length. */
const LOOPED_TEXT_MAX = 24;
/** The length of the longest UTF-8 sequence. */
const CHARACTER_BYTES_MAX = 4;
let sharedMemory = new ArrayBuffer(SHARED_BUFFER_BYTES);
let sharedBuffer = Buffer.from(sharedMemory);
let sharedBufferUsed = 0;

/** Encodes a short ASCII string into the shared buffer. Returns null if the string is too long or is not ASCII. */
function encodeShort(text: string): Uint8Array | null {
  const { length } = text;
  if (length > SHORT_TEXT_MAX) return null;
  // With space for one more character, a string that is not ASCII always writes more bytes than it has characters.
  if (sharedBufferUsed + length + CHARACTER_BYTES_MAX > SHARED_BUFFER_BYTES) {
    sharedMemory = new ArrayBuffer(SHARED_BUFFER_BYTES);
    sharedBuffer = Buffer.from(sharedMemory);
    sharedBufferUsed = 0;
  }
  const start = sharedBufferUsed;
  const isAscii = length > LOOPED_TEXT_MAX ? sharedBuffer.write(text, start) === length : writeAscii(text, start);
  if (!isAscii) return null;
  sharedBufferUsed = start + length;
  return new Uint8Array(sharedMemory, start, length);
}

/** Copies `text` to the shared buffer at `start`. Returns false if it is not ASCII. */
function writeAscii(text: string, start: number): boolean {
  const bytes = sharedBuffer;
  for (let at = 0; at < text.length; at += 1) {
    const code = text.charCodeAt(at);
    if (code > 127) return false;
    bytes[start + at] = code;
  }
  return true;
}

/** Decodes UTF-8 strings from received chunks. It creates one Buffer view per chunk instead of one per value. */
export class TextReader {
  #chunk: Uint8Array | null = null;
  #view: Buffer = Buffer.alloc(0);

  read(bytes: Uint8Array, start: number, end: number): string {
    if (bytes !== this.#chunk) {
      this.#chunk = bytes;
      this.#view = bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    }
    return this.#view.toString(undefined, start, end); // UTF-8 is the default, and naming it would cost a lookup.
  }
}

const reader = new TextReader();

/** @throws KeyvalError KV_USAGE unless the bytes are UTF-8, which those of a Redis collection never are. */
function decodeText(bytes: Uint8Array, start: number, end: number): string {
  const text = reader.read(bytes, start, end);
  // Every invalid sequence becomes U+FFFD, and looking for that is faster than validating the bytes.
  if (!text.includes('\ufffd') || isUtf8(bytes.subarray(start, end))) return text;
  throw undecodableError(
    describeCollection(bytes.subarray(start, end)) ?? "it is not UTF-8; read it with codec 'buffer'",
  );
}

export const stringCodec: Codec<string> = {
  encode: (value) => {
    if (typeof value !== 'string') {
      const advice = types.isUint8Array(value) ? "'buffer' for bytes" : "'json' for other types";
      throw usage(`value must be a string, got ${describe(value)}; use codec ${advice}`);
    }
    const short = encodeShort(value);
    if (short !== null) return short;
    if (!value.isWellFormed()) throw usage('the value contains a lone surrogate, which UTF-8 cannot encode');
    return encoder.encode(value);
  },
  decode: decodeText,
};

export const bufferCodec: Codec<Uint8Array> = {
  encode: (value) => {
    if (!(value instanceof Uint8Array)) throw usage(`value must be a Buffer or Uint8Array, got ${describe(value)}`);
    return value;
  },
  decode: (bytes, start, end) => Buffer.from(bytes.subarray(start, end)),
};

/** @internal The raw codec of recipes and adapters. It replaces invalid UTF-8, so that a foreign value stops neither. */
export const rawTextCodec: Codec<string> = {
  encode: stringCodec.encode,
  decode: (bytes, start, end) => reader.read(bytes, start, end),
  isRaw: true,
};

/** @internal */
export const rawBytesCodec: Codec<Uint8Array> = { ...bufferCodec, isRaw: true };

export const jsonCodec: Codec<unknown> = {
  encode: (value) => {
    const text = jsonOf(value); // JSON.stringify escapes lone surrogates, so they survive the round trip.
    if (text === undefined) throw usage(`JSON cannot represent ${describe(value)}`);
    let loss: Loss | null = null;
    try {
      loss = findLoss(value, '');
    } catch {
      // A getter that fails on its second call must not fail the write.
    }
    if (loss === null) return encodeShort(text) ?? encoder.encode(text);
    throw usage(
      `JSON cannot represent ${loss.what} at value${printable(loss.path.slice(0, PATH_LENGTH_MAX))}; ${loss.fix}`,
    );
  },
  decode: (bytes, start, end) => {
    const text = decodeText(bytes, start, end);
    try {
      return JSON.parse(text);
    } catch {
      // The SyntaxError quotes the value.
      throw undecodableError("it is not JSON; read it with codec 'string', or overwrite it");
    }
  },
};

const PATH_LENGTH_MAX = 300;

/** A part of a value that `JSON.stringify` silently replaces with something else. */
interface Loss {
  readonly what: string;
  readonly fix: string;
  readonly path: string;
}

/**
 * Returns the first part of a value without cycles that JSON would lose, such as a Map or NaN, or null if there is none.
 * `name` is the argument for its `toJSON`. This walk costs a fraction of a replacer for `JSON.stringify`.
 */
function findLoss(given: unknown, name: string | number): Loss | null {
  let value = given as Record<string, unknown> | number | null;
  if (typeof value === 'object' && typeof value?.toJSON === 'function') {
    if (value.toJSON === Buffer.prototype.toJSON || isPlainDate(value)) return null;
    value = value.toJSON(String(name));
  }
  if (typeof value === 'number')
    return Number.isFinite(value) ? null : { what: `${value}`, fix: 'store null or a string instead', path: '' };
  if (typeof value !== 'object' || value === null) return null;
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index += 1) {
      const part: unknown = value[index];
      const loss = mayBeLost(part) ? findLoss(part, index) : null;
      if (loss !== null) return { ...loss, path: `[${index}]${loss.path}` };
    }
    return null;
  }
  const lost = value.constructor === Object ? null : lossOfInstance(value);
  if (lost !== null) return lost;
  for (const field in value) {
    const part = value[field];
    const loss = mayBeLost(part) && Object.hasOwn(value, field) ? findLoss(part, field) : null;
    if (loss !== null) return { ...loss, path: `.${field}${loss.path}` };
  }
  return null;
}

function isPlainDate(value: object): boolean {
  return types.isDate(value) && !Object.hasOwn(value, 'toJSON');
}

function mayBeLost(value: unknown): boolean {
  return typeof value === 'object' || (typeof value === 'number' && !Number.isFinite(value));
}

/** It does not rely on `instanceof`, because a value can come from another realm, such as Jest's sandbox. */
function lossOfInstance(value: object): Loss | null {
  if (value instanceof Error || Error.isError(value))
    return { what: 'the Error', fix: 'store the fields that you need, such as its message', path: '' };
  const tag = Object.prototype.toString.call(value).slice('[object '.length, -1);
  if (tag === 'Object' || ArrayBuffer.isView(value) || types.isBoxedPrimitive(value)) return null;
  if (types.isMap(value)) return { what: 'the Map', fix: 'convert it with Object.fromEntries(map)', path: '' };
  if (types.isSet(value)) return { what: 'the Set', fix: 'convert it with [...set]', path: '' };
  if (types.isPromise(value)) return { what: 'the Promise', fix: 'await it first', path: '' };
  // Other built-in objects, such as a RegExp or Headers, also have contents that are not in their properties.
  return Object.keys(value).length > 0 ? null : { what: `the ${tag}`, fix: 'convert it to plain data', path: '' };
}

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

const COLLECTION_READS = {
  hash: ['hash', 'HGETALL'],
  list: ['list', 'LRANGE'],
  set: ['set', 'SMEMBERS'],
  zset: ['sorted set', 'ZRANGE'],
} as const;

/** Explains how to read a Redis collection. Returns null for any other value (Y4). */
function describeCollection(value: Uint8Array): string | null {
  try {
    const type = packedTypeOf(value);
    if (type === null || type === 'string') return null;
    const [name, command] = COLLECTION_READS[type];
    return `it is a Redis ${name}; read it with ${command} in a Redis client, or copy its bytes with codec 'buffer'`;
  } catch (error) {
    if (error instanceof PackedError) return null;
    throw error;
  }
}

function undecodableError(reason: string): KeyvalError {
  return usage(`the codec cannot decode the stored value: ${reason}`);
}

/**
 * Replaces an exception from a codec's `decode` with a KV_USAGE error that has only its name, because its message and
 * properties may quote the value. A KeyvalError is returned unchanged.
 */
export function decodeError(thrown: unknown): KeyvalError {
  if (thrown instanceof KeyvalError) return thrown;
  return undecodableError(`it threw ${describe(thrown)}; read the value with codec 'buffer', and decode it to see why`);
}

function describe(value: unknown): string {
  if (value === null) return 'null';
  return typeof value === 'object' ? (value.constructor?.name ?? 'an object') : typeof value;
}

/** The longest TTL, about 4,460 years. */
export const TTL_MS_MAX: number = 2 ** 47;

/**
 * Encodes a value with the codec. Errors from the codec are propagated.
 * @throws KeyvalError KV_TOO_LARGE if the encoded value exceeds the size limit.
 */
export function encodeValue<V>(codec: Codec<V>, value: V, key: Key): Uint8Array {
  const bytes = encoded(codec, value, key);
  if (bytes.length <= VALUE_BYTES_MAX) return bytes;
  throw new KeyvalError('KV_TOO_LARGE', `the value has ${bytes.length} bytes; the maximum is ${VALUE_BYTES_MAX}`);
}

function encoded<V>(codec: Codec<V>, value: V, key: Key): Uint8Array {
  try {
    return codec.encode(value);
  } catch (error) {
    throw error instanceof KeyvalError ? withKeyInMessage(error, key) : error;
  }
}

/**
 * Decodes the value of `key`, or returns null if `bytes` is null.
 * @throws KeyvalError KV_USAGE if the codec cannot decode the value.
 */
export function decodeValue<V>(codec: Codec<V>, bytes: Uint8Array | null, key: Key): V | null {
  try {
    return bytes === null ? null : codec.decode(bytes, 0, bytes.length);
  } catch (error) {
    throw withKeyInMessage(decodeError(error), key);
  }
}

/** Like `decodeValue`, for the value of a key, where a marker of `cached` means that there is none. */
export function decodeStored<V>(codec: Codec<V>, bytes: Uint8Array | null, key: Key): V | null {
  return bytes === null || (isMarker(bytes) && !codec.isRaw) ? null : decodeValue(codec, bytes, key);
}

/**
 * Encodes the amount of an `incr` as a big-endian signed 64-bit integer.
 * @throws KeyvalError KV_USAGE if the amount is not an integer or is out of range.
 */
export function encodeIncrement(by: bigint | number): Uint8Array {
  if (typeof by !== 'bigint' && !Number.isSafeInteger(by))
    throw usage(`incr requires an integer amount, got ${describeValue(by)}`);
  const summand = BigInt(by);
  if (BigInt.asIntN(64, summand) !== summand) throw usage(`${by} does not fit in a signed 64-bit integer`);
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setBigInt64(0, summand);
  return bytes;
}

/**
 * Converts the `ttlMs` option to its wire value: whole milliseconds, or 0 if the key does not expire.
 * @throws KeyvalError KV_USAGE if the TTL is out of range.
 */
export function encodeTtl(ttlMs: number | undefined): number {
  if (ttlMs === undefined || ttlMs === Number.POSITIVE_INFINITY) return 0;
  if (!(ttlMs > 0) || ttlMs > TTL_MS_MAX)
    throw usage(`ttlMs must be above 0 and at most 2^47, or Infinity, got ${describeValue(ttlMs)}`);
  return Math.ceil(ttlMs);
}
