/** Validation and error handling for methods that take an array of keys, such as `getMany` and `deleteMany`. */
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { type Key, scratchKey } from '../input/key-buffer.ts';

/**
 * The maximum number of keys per call. It is limited because all requests and replies of a call are in memory at once.
 */
const KEYS_PER_CALL_MAX = 10_000;

/**
 * Validates the array and every key in it, so that a call with an invalid key sends nothing.
 * @throws KeyvalError KV_USAGE if `keys` is not an array or is too long, or KV_BAD_KEY if a key is invalid.
 */
export function validateKeys(method: string, keys: readonly Key[]): void {
  if (!Array.isArray(keys)) throw usage(`${method} expects an array of keys, got ${describeValue(keys)}`);
  if (keys.length > KEYS_PER_CALL_MAX) {
    const text = `${method} accepts at most ${KEYS_PER_CALL_MAX} keys, got ${keys.length}; split them over several calls`;
    throw usage(text);
  }
  for (const key of keys) scratchKey.set(key);
}

/**
 * Waits for all writes, even after one has failed, and returns their results in order.
 * @throws the error of the first write whose outcome is unknown, or else of the first write that failed
 */
export async function awaitAllWrites<T>(writes: readonly Promise<T>[]): Promise<T[]> {
  const settled = await Promise.allSettled(writes);
  throwIfAnyFailed(settled);
  return settled.map((result) => (result as PromiseFulfilledResult<T>).value);
}

/**
 * Throws if any of the writes failed. KV_AMBIGUOUS takes precedence, because any other error would suggest that none of
 * the failed writes took effect.
 */
export function throwIfAnyFailed(settled: readonly PromiseSettledResult<unknown>[]): void {
  const errors = settled.flatMap((result): unknown[] => (result.status === 'rejected' ? [result.reason] : []));
  if (errors.length === 0) return;
  throw errors.find((error) => error instanceof KeyvalError && error.code === 'KV_AMBIGUOUS') ?? errors[0];
}
