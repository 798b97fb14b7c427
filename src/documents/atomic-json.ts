/**
 * The JSON form of a transaction and its result, which `POST /atomic` and `keyval atomic` share. It has the fields of
 * `Client.atomic`. A key or value is text, or base64 under the field's name with the suffix `64`.
 */

import { describeValue } from '../base/option-table.ts';
import type { AtomicOperation, AtomicResult } from '../client/transactions/operations.ts';
import { KeyvalError, usage } from '../errors.ts';
import { JsonSizeError, JsonSyntaxError, parseExactJson } from '../json/json-text.ts';
import { ATOMIC_LIMITS } from '../protocol/atomic-codec.ts';
import { bytesField } from './key-json.ts';
import type { DocumentOf } from './schema.ts';

/** The maximum size of a document. It exceeds that of a transaction to allow for base64 and escape sequences. */
export const ATOMIC_JSON_BYTES_MAX: number = 4 * 1024 * 1024;
/** Bounds the time to parse a document. A valid operation has at most 22 tokens. */
const TOKENS_MAX: number = 2 * ATOMIC_LIMITS.operations * 24;
const EXAMPLE = '[{"put":"KEY","value":"TEXT"}]';

const INTEGER = 'signedDigits | integer';
const TTL = 'digits | positive';
/** The fields of each kind of operation besides its key, which is text under the kind's name or base64 under NAME64. */
export const OPERATION_FIELDS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  check: { 'revision?': INTEGER, 'value?': 'text', 'value64?': 'base64', 'exists?': 'flag' },
  get: {},
  put: { 'value?': 'text', 'value64?': 'base64', 'ttlMs?': TTL, 'keepTtl?': 'flag', 'ephemeral?': 'flag' },
  delete: {},
  expire: { ttlMs: `${TTL} | null` },
  incr: { 'by?': INTEGER, 'min?': INTEGER, 'max?': INTEGER, 'ttlMs?': TTL },
  publish: { 'value?': 'text', 'value64?': 'base64' },
};
const KEY_FIELDS: readonly string[] = Object.keys(OPERATION_FIELDS).flatMap((kind) => [kind, `${kind}64`]);

export const ATOMIC_SHAPES = {
  Committed: { revision: 'digits', sum: 'signedDigits | null', values: 'value[]' },
  /** A value is null for a missing key, and binary if it is not valid UTF-8. */
  value: 'text | null | binary',
  binary: { value64: 'base64' },
} as const;

type Committed = DocumentOf<typeof ATOMIC_SHAPES, 'Committed'>;

/**
 * Parses a list of operations, or an object with that list as `operations`. Bytes are UTF-8, or UTF-16 with a byte order
 * mark. Keys and values are returned as bytes. `Client.atomic` checks the limits and the combination of the fields.
 * @throws KeyvalError KV_USAGE or KV_TOO_LARGE, with the index of the operation if only one is at fault.
 */
export function parseAtomicJson(input: Uint8Array | string): AtomicOperation<Uint8Array>[] {
  return listOf(parseDocument(input)).map((operation, index) => {
    try {
      return operationOf(operation);
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      throw new KeyvalError(error.code, `operation ${index}: ${error.message}`, { index });
    }
  });
}

export function atomicResultToJson({ revision, sum, values }: AtomicResult<Uint8Array>): Committed {
  const fields = values.map((value) => value && bytesField('value', value));
  return {
    revision: `${revision}`,
    sum: sum?.toString() ?? null,
    values: fields.map((field) => field?.value ?? (field as { value64: string } | null)),
  };
}

function parseDocument(input: Uint8Array | string): unknown {
  if (input.length > ATOMIC_JSON_BYTES_MAX)
    throw new KeyvalError('KV_TOO_LARGE', `the transaction's JSON exceeds ${ATOMIC_JSON_BYTES_MAX} bytes; split it`);
  const text = typeof input === 'string' ? input.replace(/^\uFEFF/, '') : decode(input);
  if (text.trim() === '') throw usage(`the transaction is empty; expected JSON such as ${EXAMPLE}`);
  try {
    return parseExactJson(text, TOKENS_MAX);
  } catch (error) {
    if (error instanceof JsonSizeError) {
      const limits = `${ATOMIC_LIMITS.operations} reads and checks and ${ATOMIC_LIMITS.operations} writes`;
      throw new KeyvalError('KV_TOO_LARGE', `the transaction is too long; the limits are ${limits}`);
    }
    if (!(error instanceof JsonSyntaxError)) throw error;
    const { line, column } = error.position;
    throw usage(`the transaction is not valid JSON: line ${line}, column ${column}: ${error.message}`);
  }
}

function decode(bytes: Uint8Array): string {
  const encoding = bytes[0] === 0xff ? 'utf-16le' : bytes[0] === 0xfe ? 'utf-16be' : 'utf-8';
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw usage('the transaction is not valid UTF-8; convert it, or pass binary data in base64, as in value64');
  }
}

function listOf(document: unknown): unknown[] {
  const list = isObject(document) ? document.operations : document;
  if (!Array.isArray(list) || list.length === 0)
    throw usage(`a transaction must be a list of at least one operation, as in ${EXAMPLE} or {"operations":[...]}`);
  const unknown = isObject(document) ? Object.keys(document).find((name) => name !== 'operations') : undefined;
  if (unknown !== undefined)
    throw usage(`unknown field ${describeValue(unknown)}; a transaction has only the field operations`);
  return list;
}

function operationOf(given: unknown): AtomicOperation<Uint8Array> {
  if (!isObject(given)) throw usage(`expected an object, got ${describe(given)}`);
  const keyFields = KEY_FIELDS.filter((name) => name in given);
  const [keyField] = keyFields;
  if (keyField === undefined || keyFields.length > 1) {
    const found = keyFields.join(' and ') || 'none';
    throw usage(`expected exactly one of the fields check, get, put, delete, expire, incr and publish, got ${found}`);
  }
  const kind = withoutSuffix(keyField);
  const known = Object.keys(OPERATION_FIELDS[kind] as object).map((name) => name.replace('?', ''));
  const operation: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(given)) {
    if (name !== keyField && !known.includes(name))
      throw usage(`unknown field ${describeValue(name)}; ${kind} accepts ${known.join(', ') || 'no other fields'}`);
    if (withoutSuffix(name) in operation) throw usage('specify value or value64, not both');
    const removesTtl = kind === 'expire' && name === 'ttlMs' && value === null;
    operation[withoutSuffix(name)] = removesTtl ? Number.POSITIVE_INFINITY : fieldOf(name, value);
  }
  if ((kind === 'put' || kind === 'publish') && operation.value === undefined)
    throw usage(`${kind} requires the field value or value64`);
  if (kind === 'expire' && operation.ttlMs === undefined)
    throw usage('expire requires the field ttlMs; pass null to remove the TTL');
  return operation as unknown as AtomicOperation<Uint8Array>;
}

function fieldOf(name: string, value: unknown): unknown {
  switch (name) {
    case 'exists':
    case 'keepTtl':
    case 'ephemeral':
      if (typeof value === 'boolean') return value;
      throw usage(`${name} must be true or false, got ${describe(value)}`);
    case 'ttlMs':
      if (typeof value === 'string' && /^[1-9]\d{0,14}$/.test(value)) return Number(value);
      if (typeof value === 'number' && value > 0 && Number.isFinite(value)) return value;
      throw usage(`ttlMs must be a positive number of milliseconds, got ${describe(value)}`);
    case 'revision':
      return integerOf(name, value, 0n, 2n ** 64n - 1n);
    case 'by':
    case 'min':
    case 'max':
      return integerOf(name, value, -(2n ** 63n), 2n ** 63n - 1n);
    default:
      return bytesOf(name, value);
  }
}

function integerOf(name: string, value: unknown, min: bigint, max: bigint): bigint {
  const isInteger =
    typeof value === 'string' ? /^-?\d{1,20}$/.test(value) : typeof value === 'bigint' || Number.isSafeInteger(value);
  const integer = isInteger ? BigInt(value as string | number | bigint) : null;
  if (integer !== null && integer >= min && integer <= max) return integer;
  throw usage(`${name} must be an integer from ${min} to ${max}, in decimal digits, got ${describe(value)}`);
}

function bytesOf(name: string, value: unknown): Uint8Array {
  if (typeof value !== 'string') throw usage(`${name} must be a string, got ${describe(value)}`);
  if (!name.endsWith('64')) {
    if (value.isWellFormed()) return Buffer.from(value);
    throw usage(`${name} contains an unpaired surrogate; pass binary data in base64, as ${name}64`);
  }
  // Buffer.from skips invalid characters, so the result is compared with the input. `base64` wraps its output in lines.
  const digits = value.replaceAll(/[\r\n]/g, '');
  const bytes = Buffer.from(digits, 'base64');
  const encoded = bytes.toString('base64');
  const standard = digits.replaceAll('-', '+').replaceAll('_', '/');
  if (standard === encoded || standard === encoded.replace(/={1,2}$/, '')) return bytes;
  throw usage(`${name} is not valid base64; pass text as ${withoutSuffix(name)}`);
}

function withoutSuffix(name: string): string {
  return name.replace(/64$/, '');
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function describe(value: unknown): string {
  return typeof value === 'bigint' ? `${value}` : describeValue(value);
}
