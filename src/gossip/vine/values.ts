/**
 * Encodes and decodes vine values. A leading tag byte records the type, so that a value is read back as the type it was
 * written with. Values that JSON would alter, such as a Date or NaN, are rejected.
 */
import { isUint8Array } from 'node:util/types';
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import { VALUE_BYTES_MAX, VALUE_TAG_BYTES } from '../core/limits.ts';

const Tag = { string: 0, buffer: 1, json: 2, bytes: 3 } as const;

/** The type of a value for callers that handle its encoded body, which is UTF-8 for `string` and `json`. */
export type ValueType = 'string' | 'json' | 'bytes';

/** Returns the stored form of a body that the caller has already encoded and validated. */
export function joinValue(type: ValueType, body: Uint8Array): Uint8Array {
  return withTag(type === 'bytes' ? Tag.buffer : Tag[type], body);
}

/** Reverses `joinValue`. The body shares its memory with `bytes`. */
export function splitValue(bytes: Uint8Array): { readonly type: ValueType; readonly body: Buffer } {
  const type = bytes[0] === Tag.string ? 'string' : bytes[0] === Tag.json ? 'json' : 'bytes';
  return { type, body: Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).subarray(VALUE_TAG_BYTES) };
}

/**
 * Encodes a user's value as a tag byte followed by the body.
 * @param subject The key or election topic, for error messages.
 * @throws KeyvalError KV_USAGE if the value has an unsupported type, or KV_TOO_LARGE if the body exceeds `bytesMax`.
 */
export function encodeValue(value: unknown, subject: string, bytesMax: number = VALUE_BYTES_MAX): Uint8Array {
  const [tag, body] = tagged(value, subject);
  if (body.length > bytesMax)
    throw new KeyvalError(
      'KV_TOO_LARGE',
      `the value for ${describeValue(subject)} is ${body.length} bytes, but the limit is ${bytesMax} bytes`,
    );
  return withTag(tag, body);
}

function withTag(tag: number, body: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(VALUE_TAG_BYTES + body.length);
  bytes[0] = tag;
  bytes.set(body, VALUE_TAG_BYTES);
  return bytes;
}

function tagged(value: unknown, subject: string): [number, Uint8Array] {
  // A string with an unpaired surrogate cannot be encoded as UTF-8, so it falls through to JSON, which escapes it.
  if (typeof value === 'string' && value.isWellFormed()) return [Tag.string, Buffer.from(value)];
  if (isUint8Array(value)) return [Buffer.isBuffer(value) ? Tag.buffer : Tag.bytes, value];
  try {
    if (value === undefined) throw new Error('got undefined; use delete(key) to remove a key');
    return [Tag.json, Buffer.from(JSON.stringify(value, rejectLossyJson))];
  } catch (cause) {
    const [why] = (cause instanceof Error ? cause.message : String(cause)).split('\n');
    const message = `the value for ${describeValue(subject)} must be a string, bytes or JSON: ${why}`;
    throw new KeyvalError('KV_USAGE', message, { cause });
  }
}

function rejectLossyJson(this: Record<string, unknown>, name: string): unknown {
  const part = this[name]; // Read the original value, before `toJSON` converted it.
  if (isJson(part) || (part === undefined && !Array.isArray(this))) return part;
  throw new Error(
    `${name === '' ? 'the value' : `property '${name}'`} is ${describeValue(part)}, which JSON cannot preserve; convert it first`,
  );
}

function isJson(part: unknown): boolean {
  if (typeof part !== 'object') return typeof part === 'string' || typeof part === 'boolean' || Number.isFinite(part);
  if (part === null || Array.isArray(part)) return true;
  const prototype = Object.getPrototypeOf(part);
  // A plain object, possibly from another realm.
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/**
 * Decodes a stored value into a fresh copy, or returns undefined if there is none. A value with an unknown tag or
 * invalid JSON is returned as a Buffer, so that a bad write from another member cannot crash this process.
 */
export function decodeValue(bytes: Uint8Array | null | undefined): unknown {
  if (bytes === null || bytes === undefined) return undefined;
  const body = Buffer.from(bytes.subarray(VALUE_TAG_BYTES));
  if (bytes[0] === Tag.string) return body.toString();
  if (bytes[0] === Tag.bytes) return new Uint8Array(body);
  try {
    return bytes[0] === Tag.json ? JSON.parse(body.toString()) : body;
  } catch {
    return body;
  }
}

export function isSameValue(one: Uint8Array | null, other: Uint8Array | null): boolean {
  return one === null || other === null ? one === other : Buffer.compare(one, other) === 0;
}

/** Returns a text that is equal for votes on the same value, whatever the order of its properties. */
export function canonicalChoice(base64: string): string {
  const { type, body } = splitValue(Buffer.from(base64, 'base64'));
  try {
    return type === 'json' ? `json ${JSON.stringify(JSON.parse(body.toString()), sortProperties)}` : base64;
  } catch {
    return base64; // Another member has written an invalid vote.
  }
}

function sortProperties(_name: string, part: unknown): unknown {
  if (typeof part !== 'object' || part === null || Array.isArray(part)) return part;
  return Object.fromEntries(Object.entries(part).sort(([one], [other]) => (one < other ? -1 : 1)));
}
