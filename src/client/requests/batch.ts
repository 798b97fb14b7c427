/** Several requests in one call. All leave in the same turn, one write per node; each is its own request. */
import { anything, type Kinds, number, OptionTable, shown } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import type { Fence } from '../input/fence.ts';
import type { Key } from '../input/key-buffer.ts';
import { mustFit, type RequestOptions } from '../input/request-options.ts';
import type { KeyRequests } from './key-requests.ts';

interface Get {
  readonly get: Key;
}

interface Put<V> {
  readonly put: Key;
  readonly value: V;
  readonly ttlMs?: number;
  readonly fence?: Fence;
}

interface Delete {
  readonly delete: Key;
  readonly fence?: Fence;
}

interface Increment {
  readonly incr: Key;
  readonly by?: bigint | number;
  readonly ttlMs?: number;
  readonly fence?: Fence;
}

interface Expire {
  readonly expire: Key;
  readonly ttlMs: number;
  readonly fence?: Fence;
}

export type BatchOperation<V> = Get | Put<V> | Delete | Increment | Expire;

/** Keys, values, fences and summands are looked at by the methods that take them. */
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

export type BatchResult<V> =
  | { readonly ok: true; readonly value?: V | bigint | null; readonly revision?: bigint; readonly found?: boolean }
  | { readonly ok: false; readonly error: KeyvalError };

export function runBatch<V>(
  client: KeyRequests<V>,
  operations: readonly BatchOperation<V>[],
  options: RequestOptions | undefined,
): Promise<BatchResult<V>[]> {
  if (!Array.isArray(operations)) throw new KeyvalError('KV_USAGE', `batch takes a list, not ${shown(operations)}`);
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

// Shared handlers instead of an async function per operation, whose frames the garbage collector would have to copy.
const withValue = <V>(value: V | bigint | null): BatchResult<V> => ({ ok: true, value });
const withRevision = (revision: bigint): BatchResult<never> => ({ ok: true, revision });
const withFound = (found: boolean): BatchResult<never> => ({ ok: true, found });

function failed(error: unknown): BatchResult<never> {
  if (error instanceof KeyvalError) return { ok: false, error };
  const text = `the codec takes no such value: ${error instanceof Error ? error.message : String(error)}`;
  return { ok: false, error: new KeyvalError('KV_USAGE', text, { cause: error }) };
}

/** @throws KeyvalError KV_USAGE if the operation is malformed */
function start<V>(
  client: KeyRequests<V>,
  operation: BatchOperation<V>,
  options: RequestOptions | undefined,
): Promise<BatchResult<V>> {
  if (typeof operation !== 'object' || operation === null)
    throw new KeyvalError(
      'KV_USAGE',
      `a batch has objects with get, put, delete, incr or expire, not ${shown(operation)}`,
    );
  if ('get' in operation) {
    mustFit(getTable, operation);
    return client.get(operation.get, options).then(withValue, failed);
  }
  const guarded = operation.fence === undefined ? options : { ...options, fence: operation.fence };
  if ('put' in operation) {
    mustFit(putTable, operation);
    return client.put(operation.put, operation.value, withTtl(guarded, operation.ttlMs)).then(withRevision, failed);
  }
  if ('delete' in operation) {
    mustFit(deleteTable, operation);
    return client.delete(operation.delete, guarded).then(withFound, failed);
  }
  if ('incr' in operation) {
    mustFit(incrTable, operation);
    return client.incr(operation.incr, operation.by, withTtl(guarded, operation.ttlMs)).then(withValue, failed);
  }
  if ('expire' in operation) {
    mustFit(expireTable, operation);
    return client.expire(operation.expire, operation.ttlMs, guarded).then(withFound, failed);
  }
  throw new KeyvalError(
    'KV_USAGE',
    `a batch has get, put, delete, incr and expire, not ${Object.keys(operation).join(', ')}`,
  );
}

function withTtl(
  options: RequestOptions | undefined,
  ttlMs: number | undefined,
): (RequestOptions & { ttlMs?: number }) | undefined {
  return ttlMs === undefined ? options : { ...options, ttlMs };
}
