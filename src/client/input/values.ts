/** Validates and encodes the values, TTLs and increments of write requests, and decodes values. */
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import { VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { type Codec, decodeError } from './codecs.ts';
import type { Key } from './key-buffer.ts';
import { withKeyInMessage } from './key-in-errors.ts';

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

/**
 * Encodes the amount of an `incr` as a big-endian signed 64-bit integer.
 * @throws KeyvalError KV_USAGE if the amount is not an integer or is out of range.
 */
export function encodeIncrement(by: bigint | number): Uint8Array {
  if (typeof by !== 'bigint' && !Number.isSafeInteger(by))
    throw new KeyvalError('KV_USAGE', `incr requires an integer amount, got ${describeValue(by)}`);
  const summand = BigInt(by);
  if (BigInt.asIntN(64, summand) !== summand)
    throw new KeyvalError('KV_USAGE', `${by} does not fit in a signed 64-bit integer`);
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
    throw new KeyvalError(
      'KV_USAGE',
      `ttlMs must be above 0 and at most 2^47, or Infinity, got ${describeValue(ttlMs)}`,
    );
  return Math.ceil(ttlMs);
}
