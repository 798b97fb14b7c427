/** Translates the operations and results of a namespace's `atomic` call. */
import { bytes as keyKind } from '../../base/option-table.ts';
import type { Key } from '../input/key-buffer.ts';
import type { WriteOptions } from '../input/request-options.ts';
import { encodeValue } from '../input/values.ts';
import { type AtomicOperation, withIndex } from '../transactions/operations.ts';
import type { AtomicResult } from '../transactions/run.ts';
import { limitValidation, type NamespaceHost, sendValidated } from './host.ts';
import { type Scope, whenAll } from './scope.ts';

const KEY_FIELDS = ['check', 'get', 'put', 'delete', 'incr', 'publish'] as const;
type Fields = { [Field in (typeof KEY_FIELDS)[number]]?: Key } & { value?: unknown };

/** @internal Malformed operations are passed on, so that the client rejects them with its usual messages. */
export async function runScopedAtomic<V>(
  host: NamespaceHost,
  scope: Scope<V>,
  operations: readonly AtomicOperation<unknown>[],
  options: WriteOptions | undefined,
): Promise<AtomicResult<V>> {
  const keys: Key[] = [];
  const gets: Key[] = [];
  const validations: Promise<unknown>[] = [];
  const translate = (given: unknown, index: number): unknown => {
    const operation = scope.withKeys(given, KEY_FIELDS) as Fields | null | undefined;
    const field = KEY_FIELDS.find((name) => keyKind.accepts(operation?.[name]));
    if (field === undefined || !operation) return operation;
    const key = operation[field] as Key;
    keys.push(key);
    if (field === 'get') gets.push(key);
    if (field === 'incr') scope.requireIncrementable(key);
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
  const accept = async (read: readonly (Uint8Array | null)[]): Promise<void> => {
    values = await limitValidation(host, gets[0], scope.decodeAll(gets, read), options);
  };
  const result = await sendValidated(host, keys, whenAll(validations), options, () =>
    host.bytes.atomic(full as AtomicOperation<Uint8Array>[], scope.withFence(options), accept),
  );
  return { ...result, values };
}
