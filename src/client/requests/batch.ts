/**
 * Implements `batch`. Each operation is an independent request, but all are sent in the same event-loop turn, with one
 * socket write per node.
 */
import { anything, describeValue, type Kinds, number, OptionTable } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import type { Fence } from '../input/fence.ts';
import type { Key } from '../input/key-buffer.ts';
import { type RequestOptions, validateOptions } from '../input/request-options.ts';
import type { KeyAccess } from '../key-access.ts';

/** A batch operation that reads the key `get`. Its result has `value`. */
interface Get {
  readonly get: Key;
}

/** A batch operation that sets the key `put` to `value`. Its result has `revision`. */
interface Put<V> {
  readonly put: Key;
  readonly value: V;
  /** The key's time to live, in milliseconds. By default, the key does not expire. */
  readonly ttlMs?: number;
  /** Applies the write only while this lock is still held with this fencing token. */
  readonly fence?: Fence;
}

/** A batch operation that deletes the key `delete`. Its result has `found`. */
interface Delete {
  readonly delete: Key;
  /** Applies the write only while this lock is still held with this fencing token. */
  readonly fence?: Fence;
}

/** A batch operation that increments the key `incr`. Its result has the new number in `value`. */
interface Increment {
  readonly incr: Key;
  /** The integer to add, which may be negative. The default is 1. */
  readonly by?: bigint | number;
  /** The TTL in milliseconds if this operation creates the key. By default, the key does not expire. */
  readonly ttlMs?: number;
  /** Applies the write only while this lock is still held with this fencing token. */
  readonly fence?: Fence;
}

/** A batch operation that sets the TTL of the key `expire`. Its result has `found`. */
interface Expire {
  readonly expire: Key;
  /** The new time to live in milliseconds, or Infinity to remove the TTL. */
  readonly ttlMs: number;
  /** Applies the write only while this lock is still held with this fencing token. */
  readonly fence?: Fence;
}

/** One operation of a `batch` call: a get, put, delete, incr or expire. */
export type BatchOperation<V> = Get | Put<V> | Delete | Increment | Expire;

/**
 * Keys, values, fences and increments are accepted as they are here, because the individual client methods validate
 * them.
 */
const fenced: Kinds<Pick<Increment, 'fence'>> = { fence: anything };
const getTable: OptionTable<Get> = new OptionTable('batch, get', { get: anything });
const putTable: OptionTable<Put<unknown>> = new OptionTable('batch, put', {
  put: anything,
  value: anything,
  ttlMs: number,
  ...fenced,
});
const deleteTable: OptionTable<Delete> = new OptionTable('batch, delete', { delete: anything, ...fenced });
const incrTable: OptionTable<Increment> = new OptionTable('batch, incr', {
  incr: anything,
  by: anything,
  ttlMs: number,
  ...fenced,
});
const expireTable: OptionTable<Expire> = new OptionTable('batch, expire', {
  expire: anything,
  ttlMs: number,
  ...fenced,
});

/**
 * The result of one operation of a `batch` call. On success, `get` and `incr` set `value`, `put` sets `revision`, and
 * `delete` and `expire` set `found` to whether the key existed. On failure, `error` has the reason.
 */
export type BatchResult<V> =
  | { readonly ok: true; readonly value?: V | bigint | null; readonly revision?: bigint; readonly found?: boolean }
  | { readonly ok: false; readonly error: KeyvalError };

/** A client or namespace, which reads values of type `V` and writes values of type `Input`. */
type BatchTarget<V, Input> = Pick<KeyAccess<Input>, 'put' | 'delete' | 'incr' | 'expire'> & {
  get(key: Key, options?: RequestOptions): Promise<V | null>;
};

export function runBatch<V, Input>(
  client: BatchTarget<V, Input>,
  operations: readonly BatchOperation<Input>[],
  options: RequestOptions | undefined,
): Promise<BatchResult<V>[]> {
  if (!Array.isArray(operations)) throw usage(`batch expects an array of operations, got ${describeValue(operations)}`);
  return Promise.all(
    operations.map((operation) => {
      try {
        return start(client, operation, options);
      } catch (error) {
        return failed(error);
      }
    }),
  );
}

// These handlers are shared because an async function per operation would add garbage collection work.
const withValue = <V>(value: V | bigint | null): BatchResult<V> => ({ ok: true, value });
const withRevision = (revision: bigint): BatchResult<never> => ({ ok: true, revision });
const withFound = (found: boolean): BatchResult<never> => ({ ok: true, found });

function failed(error: unknown): BatchResult<never> {
  if (error instanceof KeyvalError) return { ok: false, error };
  const text = `the codec could not encode the value: ${error instanceof Error ? error.message : String(error)}`;
  return { ok: false, error: new KeyvalError('KV_USAGE', text, { cause: error }) };
}

/**
 * Starts one operation of a batch and returns a promise of its result.
 * @throws KeyvalError KV_USAGE if the operation is malformed.
 */
function start<V, Input>(
  client: BatchTarget<V, Input>,
  operation: BatchOperation<Input>,
  options: RequestOptions | undefined,
): Promise<BatchResult<V>> {
  if (typeof operation !== 'object' || operation === null)
    throw usage(
      `a batch operation must be an object with get, put, delete, incr or expire, got ${describeValue(operation)}`,
    );
  if ('get' in operation) {
    validateOptions(getTable, operation);
    return client.get(operation.get, options).then(withValue, failed);
  }
  const fencedOptions = operation.fence === undefined ? options : { ...options, fence: operation.fence };
  if ('put' in operation) {
    validateOptions(putTable, operation);
    return client
      .put(operation.put, operation.value, withTtl(fencedOptions, operation.ttlMs))
      .then(withRevision, failed);
  }
  if ('delete' in operation) {
    validateOptions(deleteTable, operation);
    return client.delete(operation.delete, fencedOptions).then(withFound, failed);
  }
  if ('incr' in operation) {
    validateOptions(incrTable, operation);
    return client.incr(operation.incr, operation.by, withTtl(fencedOptions, operation.ttlMs)).then(withValue, failed);
  }
  if ('expire' in operation) {
    validateOptions(expireTable, operation);
    return client.expire(operation.expire, operation.ttlMs, fencedOptions).then(withFound, failed);
  }
  throw usage(
    `a batch operation must have a get, put, delete, incr or expire property, got ${Object.keys(operation).join(', ')}`,
  );
}

function withTtl(
  options: RequestOptions | undefined,
  ttlMs: number | undefined,
): (RequestOptions & { ttlMs?: number }) | undefined {
  return ttlMs === undefined ? options : { ...options, ttlMs };
}
