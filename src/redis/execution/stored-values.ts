/** Converts between stored values and the Redis types (Y3), with the errors that clients see. */
import {
  type CollectionType,
  HEADER_BYTES,
  hasMark,
  Packed,
  PackedError,
  type PackedIndex,
  packedTypeOf,
  type ValueType,
  wrapString,
} from '../../base/packed.ts';
import { nameOf } from '../../client/transactions/operations.ts';
import { WrongTypeError } from '../errors.ts';
import { bytesOfText, latin1Of, ReplyError } from '../reply.ts';

function checked<V, T>(key: string, decode: (value: V) => T, value: V): T {
  try {
    return decode(value);
  } catch (error) {
    throw error instanceof PackedError ? malformedError(key, error.message) : error;
  }
}

export function malformedError(key: string, reason: string): ReplyError {
  const problem = `the value of ${bytesOfText(nameOf({ key }))} is marked as a Redis collection, but ${reason}`;
  return new ReplyError(`ERR ${problem}; delete or overwrite the key`);
}

/**
 * Returns the type in the header of a value, or null for an ordinary string.
 * @throws ReplyError if the header is invalid.
 */
export function markedTypeOf(key: string, head: string | Uint8Array): ValueType | null {
  return checked(key, packedTypeOf, head);
}

/**
 * Parses a stored collection, unless its `index` is known.
 * @throws ReplyError if the value is malformed (Y4).
 */
export function packedOf(key: string, type: CollectionType, value: Uint8Array, index?: PackedIndex): Packed {
  return checked(key, (bytes) => new Packed(type, bytes, latin1Of, index), value);
}

/**
 * Returns the offset at which a string starts in its stored value.
 * @throws WrongTypeError if the value is a collection.
 */
export function stringStartOf(type: ValueType | null): number {
  if (type !== null && type !== 'string') throw new WrongTypeError();
  return type === null ? 0 : HEADER_BYTES;
}

/**
 * Returns the string in a stored value.
 * @throws ReplyError unless the stored value is a string.
 */
export function stringOf(key: string, stored: string): string {
  return hasMark(stored) ? stored.slice(stringStartOf(markedTypeOf(key, stored))) : stored;
}

/** Returns the value that stores a string. A string that starts with the mark of a collection is wrapped. */
export function storedOf(text: string): string {
  return hasMark(text) ? wrapString(text) : text;
}
