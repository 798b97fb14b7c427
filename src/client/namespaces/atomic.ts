/** Translates the operations and results of a namespace's `atomic` call, and evaluates its value checks. */

import { isDeepStrictEqual } from 'node:util';
import { bytes as keyKind } from '../../base/option-table.ts';
import { type KeyvalError, usage } from '../../errors.ts';
import { encodeValue } from '../input/codecs.ts';
import type { Key } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import type { WriteOptions } from '../input/request-options.ts';
import type { AtomicResult } from '../transactions/operations.ts';
import { type AtomicOperation, otherValueError, withIndex } from '../transactions/operations.ts';
import type { AcceptValues } from '../transactions/run.ts';
import { limitValidation, type NamespaceHost, sendValidated } from './host.ts';
import { type Scope, whenAll } from './scope.ts';

const KEY_FIELDS = ['check', 'get', 'put', 'delete', 'expire', 'incr', 'publish'] as const;
type Fields = { [Field in (typeof KEY_FIELDS)[number]]?: Key } & { value?: unknown };

/** @internal Malformed operations are passed on, so that the client rejects them with its usual messages. */
export async function runScopedAtomic<V>(
  host: NamespaceHost,
  scope: Scope<V>,
  operations: readonly AtomicOperation<unknown>[],
  options: WriteOptions | undefined,
): Promise<AtomicResult<V>> {
  const keys: Key[] = [];
  /** The keys of the gets, and the checks that are sent as gets, in the order of the operations. */
  const reads: (Key | ValueCheck)[] = [];
  const validations: Promise<unknown>[] = [];
  const translate = (given: unknown, index: number): unknown => {
    const operation = scope.withKeys(given, KEY_FIELDS) as Fields | null | undefined;
    const field = KEY_FIELDS.find((name) => isKey(operation?.[name]));
    if (field === undefined || !operation) return operation;
    const key = operation[field] as Key;
    keys.push(key);
    if (field === 'get') reads.push(key);
    if (field === 'incr') scope.requireIncrementable(key);
    if (scope.schema !== null && isValueCheck(operation)) {
      requireComparable(key, operation.value);
      reads.push({ key, expected: operation.value, index });
      return { get: key };
    }
    if (field === 'check' && operation.value !== undefined)
      operation.value = encodeValue(scope.codec, operation.value, key);
    if (field !== 'put' && field !== 'publish') return operation;
    const { bytes, validated } = scope.encode(key, operation.value);
    if (validated !== null) validations.push(validated.catch((error) => Promise.reject(withIndex(error, index))));
    return { ...operation, value: bytes };
  };
  const translateOrThrow = (given: unknown, index: number): unknown => {
    try {
      return translate(given, index);
    } catch (error) {
      whenAll(validations);
      throw withIndex(error, index);
    }
  };
  const full = Array.isArray(operations) ? Array.from(operations, translateOrThrow) : operations;
  let values: (V | null)[] = [];
  const evaluate = async (stored: readonly (Uint8Array | null)[], revisions: readonly bigint[]): Promise<void> => {
    for (const [at, read] of reads.entries())
      if (!isKey(read)) await evaluateCheck(scope, read, stored[at] ?? null, revisions[at] as bigint);
    values = await scope.decodeAll(
      reads.filter(isKey),
      stored.filter((_, at) => isKey(reads[at])),
    );
  };
  const accept: AcceptValues<Uint8Array> = async (stored, revisions) => {
    const first = reads[0] as Key | ValueCheck;
    return limitValidation(host, isKey(first) ? first : first.key, evaluate(stored, revisions), options);
  };
  const fenced = scope.withFence(options);
  const running = sendValidated(host, keys, whenAll(validations), fenced, () =>
    host.bytes.atomic(full as AtomicOperation<Uint8Array>[], fenced, accept),
  );
  // Without a schema, the checks and writes would be one request, which a release cannot overtake.
  if (!reads.every(isKey)) host.core.delayRelease(fenced?.fence, running);
  return { ...(await running), values };
}

function isKey(value: unknown): value is Key {
  return keyKind.accepts(value);
}

function isValueCheck({ check, value, ...others }: Fields): boolean {
  return isKey(check) && value !== undefined && Object.values(others).every((other) => other === undefined);
}

// Evaluates the value checks of a namespace with a schema. The node cannot do that, because it has the schema's input
// and the caller its output. The client therefore reads the key, and the commit requires the revision of that read.

/** @internal */
interface ValueCheck {
  /** The full key. */
  readonly key: Key;
  readonly expected: unknown;
  /** The position among the operations of the call. */
  readonly index: number;
}

/** The classes whose entire state `isDeepStrictEqual` compares. Others may have private fields, which it ignores. */
const COMPARABLE: ReadonlySet<string | undefined> = new Set([
  undefined,
  ...['Object', 'Array', 'Map', 'Set', 'Date', 'RegExp', 'URL', 'Uint8Array', 'Buffer'],
]);

/** @internal Throws KV_USAGE if `value` contains an object that could be deeply equal to one with another state. */
function requireComparable(key: Key, value: unknown, seen: Set<unknown> = new Set()): void {
  if (Object(value) !== value || seen.has(value)) return;
  seen.add(value);
  const name: string | undefined = Object.getPrototypeOf(value)?.constructor?.name;
  if (!COMPARABLE.has(name)) throw incomparableError(key, `it contains an instance of ${name || 'a class'}`);
  if (value instanceof Uint8Array) return;
  const parts = value instanceof Map || value instanceof Set ? value : Object.values(value as object);
  for (const part of parts) requireComparable(key, part, seen);
}

/**
 * @internal Compares the expected value with the key's `bytes`, which were read at `revision`.
 * @throws KeyvalError KV_CONFLICT if they differ; KV_USAGE if the stored value is invalid or no value could ever match.
 */
async function evaluateCheck(
  scope: Scope<unknown>,
  { key, expected, index }: ValueCheck,
  bytes: Uint8Array | null,
  revision: bigint,
): Promise<void> {
  try {
    const actual = await scope.decode(key, bytes);
    if (bytes !== null && isDeepStrictEqual(toOwnRealm(actual), toOwnRealm(expected))) return;
    // A caller that retries after each conflict would never finish.
    if (!isDeepStrictEqual(actual, await scope.decode(key, bytes)))
      throw incomparableError(key, 'the schema returns another value on each read');
  } catch (error) {
    throw withIndex(error, index);
  }
  throw otherValueError(key, revision, index);
}

/**
 * Copies plain objects and arrays with this realm's prototypes, which `isDeepStrictEqual` compares too. In Jest's
 * sandbox, the results of `structuredClone` and `response.json()` have other ones.
 */
function toOwnRealm(value: unknown, copies: Map<unknown, object> = new Map()): unknown {
  const name = Object.getPrototypeOf(value ?? 0)?.constructor?.name;
  if ((name !== 'Object' && name !== 'Array') || copies.has(value)) return copies.get(value) ?? value;
  const copy = Array.isArray(value) ? [...value] : { ...(value as object) };
  copies.set(value, copy);
  for (const [field, part] of Object.entries(value as object)) Reflect.set(copy, field, toOwnRealm(part, copies));
  return copy;
}

function incomparableError(key: Key, reason: string): KeyvalError {
  const text = `the value of ${formatKey(key)} cannot be compared, because ${reason}; check the revision from getEntry instead`;
  return usage(text);
}
