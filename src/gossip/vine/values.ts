/** Values come back as they went in: one byte tells the type, and what JSON would turn into something else is refused. */
import { isUint8Array } from 'node:util/types';
import { shown } from '../../base/option-table.ts';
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

/** `subject` is the key or topic, for messages. @throws KeyvalError KV_USAGE, KV_TOO_LARGE */
export function encodeValue(value: unknown, subject: string, bytesMax: number = VALUE_BYTES_MAX): Uint8Array {
  const [tag, body] = tagged(value, subject);
  if (body.length > bytesMax)
    throw new KeyvalError(
      'KV_TOO_LARGE',
      `the value for ${shown(subject)} has ${body.length} bytes; a vine takes ${bytesMax}`,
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
  // Half a surrogate pair has no UTF-8, but JSON escapes it.
  if (typeof value === 'string' && value.isWellFormed()) return [Tag.string, Buffer.from(value)];
  if (isUint8Array(value)) return [Buffer.isBuffer(value) ? Tag.buffer : Tag.bytes, value];
  try {
    if (value === undefined) throw new Error('it is undefined; delete(key) removes a key');
    return [Tag.json, Buffer.from(JSON.stringify(value, refuseLoss))];
  } catch (cause) {
    const [why] = (cause instanceof Error ? cause.message : String(cause)).split('\n');
    throw new KeyvalError('KV_USAGE', `the value for ${shown(subject)} must be a string, bytes or JSON: ${why}`, {
      cause,
    });
  }
}

function refuseLoss(this: Record<string, unknown>, name: string): unknown {
  const part = this[name]; // as it is before `toJSON`
  if (isJson(part) || (part === undefined && !Array.isArray(this))) return part;
  throw new Error(`${name === '' ? 'it' : `'${name}'`} is ${shown(part)}; convert that first`);
}

function isJson(part: unknown): boolean {
  if (typeof part !== 'object') return typeof part === 'string' || typeof part === 'boolean' || Number.isFinite(part);
  if (part === null || Array.isArray(part)) return true;
  const prototype = Object.getPrototypeOf(part);
  return prototype === null || Object.getPrototypeOf(prototype) === null; // a plain object of any realm
}

/** A copy for the user. What another member has written in no known form comes as a Buffer: it must not end this program. */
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
