/**
 * The JSON form of a transaction and its result, which `POST /atomic` and `keyval atomic` share. It has the fields of
 * `Client.atomic`. A key or value is text, or base64 under the field's name with the suffix `64`.
 */

import * as v from 'valibot';
import { describeValue } from '../base/option-table.ts';
import { decodeText, type EncodingError } from '../base/text-decoding.ts';
import type { AtomicOperation, AtomicResult } from '../client/transactions/operations.ts';
import { KeyvalError, usage } from '../errors.ts';
import { JsonSizeError, JsonSyntaxError, parseExactJson } from '../json/json-text.ts';
import { ATOMIC_LIMITS } from '../protocol/atomic-codec.ts';
import { bytesField } from './key-json.ts';
import { base64, type DocumentOf, digits, flag, positive, signedDigits, text } from './schema.ts';

/** The maximum size of a document. It exceeds that of a transaction to allow for base64 and escape sequences. */
export const ATOMIC_JSON_BYTES_MAX: number = 4 * 1024 * 1024;
/** Bounds the time to parse a document. A valid operation has at most 22 tokens. */
const TOKENS_MAX: number = 2 * ATOMIC_LIMITS.operations * 24;
const EXAMPLE = '[{"put":"KEY","value":"TEXT"}]';
const NOT_A_LIST = `a transaction must be a list of at least one operation, as in ${EXAMPLE} or {"operations":[...]}`;

const boolean = v.message(flag, mustBe('true or false'));
const ttlForms = [
  v.pipe(
    digits,
    v.check((ms) => /^[1-9]\d{0,14}$/.test(ms)),
  ),
  v.pipe(positive, v.check<number>(Number.isFinite)),
] as const;
const ttlMessage = mustBe('a positive number of milliseconds');
const ttlMs = v.message(v.pipe(v.union(ttlForms), v.transform(Number)), ttlMessage);
/** Null removes the TTL. */
const newTtlMs = v.pipe(
  v.message(v.union([...ttlForms, v.null()]), ttlMessage),
  v.transform((ms) => Number(ms ?? Number.POSITIVE_INFINITY)),
);
const int64 = integerBetween(-(2n ** 63n), 2n ** 63n - 1n);
const valueFields = { value: textBytes('value'), value64: base64Bytes('value') };

/** The fields of each kind of operation besides its key, which is text under the kind's name or base64 under NAME64. */
const OPERATION_FIELDS: Readonly<Record<string, v.ObjectEntries>> = {
  check: optional({ revision: integerBetween(0n, 2n ** 64n - 1n), ...valueFields, exists: boolean }),
  get: {},
  put: optional({ ...valueFields, ttlMs, keepTtl: boolean, ephemeral: boolean }),
  delete: {},
  expire: { ttlMs: newTtlMs },
  incr: optional({ by: int64, min: int64, max: int64, ttlMs }),
  publish: optional(valueFields),
};
/** The schema of an operation, by the name of the field that has its key. */
const VARIANTS = new Map<string, v.GenericSchema>(
  Object.keys(OPERATION_FIELDS).flatMap((kind) => [
    [kind, operationSchema(kind, { [kind]: textBytes(kind) })],
    [`${kind}64`, operationSchema(kind, { [`${kind}64`]: base64Bytes(kind) })],
  ]),
);
const KEY_FIELDS: readonly string[] = [...VARIANTS.keys()];

const Operation = v.union([...VARIANTS.values()]);
const operations = v.pipe(
  v.array(v.lazy(variantOf), NOT_A_LIST),
  v.minLength(1, NOT_A_LIST),
  v.metadata({ maxItems: 2 * ATOMIC_LIMITS.operations }),
);
const envelope = v.strictObject({ operations }, ({ expected, input }) =>
  expected === 'never' ? `unknown field ${describe(input)}; a transaction has only the field operations` : NOT_A_LIST,
);

const binary = v.object({ value64: base64 });
/** A value is null for a missing key, and binary if it is not valid UTF-8. */
const readValue = v.union([text, v.null(), binary]);

export const ATOMIC_SCHEMAS = {
  Transaction: v.union([operations, envelope]),
  Operation,
  Committed: v.object({ revision: digits, sum: v.nullable(signedDigits), values: v.array(readValue) }),
};

type Committed = DocumentOf<typeof ATOMIC_SCHEMAS.Committed>;

/**
 * Parses a list of operations, or an object with that list as `operations`. Bytes are UTF-8, or UTF-16 with a byte order
 * mark. Keys and values are returned as bytes. `Client.atomic` checks the limits and the combination of the fields.
 * @throws KeyvalError KV_USAGE or KV_TOO_LARGE, with the index of the operation if only one is at fault.
 */
export function parseAtomicJson(input: Uint8Array | string): AtomicOperation<Uint8Array>[] {
  const document = parseDocument(input);
  const result = v.safeParse(envelope, Array.isArray(document) ? { operations: document } : document, {
    abortEarly: true,
  });
  if (result.success) return result.output.operations as AtomicOperation<Uint8Array>[];
  const [{ message, path }] = result.issues;
  const [, operation, field] = path ?? [];
  if (operation?.type !== 'array') throw usage(message);
  const subject = field?.origin === 'value' ? `${field.key} ` : '';
  throw new KeyvalError('KV_USAGE', `operation ${operation.key}: ${subject}${message}`, { index: operation.key });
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
  try {
    return decodeText(bytes);
  } catch (error) {
    throw usage(`the transaction ${(error as EncodingError).message}, and pass binary data in base64, as in value64`);
  }
}

/**
 * Selects the schema of an operation by its key field. A union would try every variant, and could not say which field
 * is invalid. The conversion to JSON Schema passes `undefined`, which no JSON document contains.
 */
function variantOf(given: unknown): v.GenericSchema {
  if (given === undefined) return Operation;
  if (typeof given !== 'object' || given === null || Array.isArray(given))
    return v.never(`expected an object, got ${describe(given)}`);
  const found = KEY_FIELDS.filter((name) => name in given);
  if (found.length === 1) return VARIANTS.get(found[0] as string) as v.GenericSchema;
  const kinds = 'check, get, put, delete, expire, incr and publish';
  return v.never(`expected exactly one of the fields ${kinds}, got ${found.join(' and ') || 'none'}`);
}

/** Returns the schema of one kind of operation. In its output, no field's name has the suffix `64`. */
function operationSchema(kind: string, key: v.ObjectEntries): v.GenericSchema {
  const fields = OPERATION_FIELDS[kind] as v.ObjectEntries;
  const needsValue = kind === 'put' || kind === 'publish';
  return v.pipe(
    // Besides the key, only the ttlMs of an expire can be missing.
    v.strictObject({ ...key, ...fields }, ({ expected, input }) =>
      expected === 'never'
        ? `unknown field ${describe(input)}; ${kind} accepts ${Object.keys(fields).join(', ') || 'no other fields'}`
        : 'expire requires the field ttlMs; pass null to remove the TTL',
    ),
    v.check((given) => !(given.value && given.value64), 'specify value or value64, not both'),
    v.check(
      (given) => !needsValue || 'value' in given || 'value64' in given,
      `${kind} requires the field value or value64`,
    ),
    v.transform((given) => {
      const operation: Record<string, unknown> = {};
      for (const name in given) operation[name.endsWith('64') ? name.slice(0, -2) : name] = given[name];
      return operation;
    }),
  );
}

function optional(fields: Readonly<Record<string, v.GenericSchema>>): v.ObjectEntries {
  return v.partial(v.object(fields)).entries;
}

/** Returns the schema of an integer in a string or a JSON number. The parser returns a large number as a bigint. */
function integerBetween(min: bigint, max: bigint): v.GenericSchema {
  const quoted = v.pipe(
    signedDigits,
    v.check((decimal) => !/\d{21}/.test(decimal)),
  );
  const exact = v.pipe(
    v.any(),
    v.check((given) => typeof given === 'bigint' || Number.isSafeInteger(given)),
    v.metadata({ type: 'integer' }),
  );
  return v.message(
    v.pipe(v.union([quoted, exact]), v.toBigint(), v.minValue(min), v.maxValue(max)),
    mustBe(`an integer from ${min} to ${max}, in decimal digits`),
  );
}

function textBytes(name: string): v.GenericSchema {
  return v.pipe(
    v.string(mustBe('a string')),
    v.check(
      (given) => given.isWellFormed(),
      `contains an unpaired surrogate; pass binary data in base64, as ${name}64`,
    ),
    v.transform((given) => Buffer.from(given)),
  );
}

/** Unlike `v.base64`, this schema accepts the URL-safe alphabet, missing padding, and the line breaks of `base64`. */
function base64Bytes(name: string): v.GenericSchema {
  return v.pipe(
    v.string(mustBe('a string')),
    v.metadata({ contentEncoding: 'base64' }),
    v.rawTransform(({ dataset: { value }, addIssue }) => {
      // Buffer.from skips invalid characters, so the result is compared with the input.
      const unwrapped = value.replaceAll(/[\r\n]/g, '');
      const bytes = Buffer.from(unwrapped, 'base64');
      const encoded = bytes.toString('base64');
      const standard = unwrapped.replaceAll('-', '+').replaceAll('_', '/');
      if (standard !== encoded && standard !== encoded.replace(/={1,2}$/, ''))
        addIssue({ message: `is not valid base64; pass text as ${name}` });
      return bytes;
    }),
  );
}

/** Returns the message for an invalid field. `parseAtomicJson` puts the field's name before it. */
function mustBe(expected: string): (issue: v.BaseIssue<unknown>) => string {
  return ({ input }) => `must be ${expected}, got ${describe(input)}`;
}

function describe(value: unknown): string {
  return typeof value === 'bigint' ? `${value}` : describeValue(value);
}
