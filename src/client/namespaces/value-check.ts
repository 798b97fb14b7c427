/**
 * Evaluates the value checks of a namespace with a schema. The node cannot do that, because it has the schema's input
 * and the caller its output. The client therefore reads the key, and the commit requires the revision of that read.
 */
import { isDeepStrictEqual } from 'node:util';
import { KeyvalError } from '../../errors.ts';
import type { Key } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { otherValueError, withIndex } from '../transactions/operations.ts';
import type { Scope } from './scope.ts';

/** @internal */
export interface ValueCheck {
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
export function requireComparable(key: Key, value: unknown, seen: Set<unknown> = new Set()): void {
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
export async function evaluateCheck(
  scope: Scope<unknown>,
  { key, expected, index }: ValueCheck,
  bytes: Uint8Array | null,
  revision: bigint,
): Promise<void> {
  try {
    const actual = await scope.decode(key, bytes);
    if (bytes !== null && isDeepStrictEqual(actual, expected)) return;
    // A caller that retries after each conflict would never finish.
    if (!isDeepStrictEqual(actual, await scope.decode(key, bytes)))
      throw incomparableError(key, 'the schema returns another value on each read');
  } catch (error) {
    throw withIndex(error, index);
  }
  throw otherValueError(key, revision, index);
}

function incomparableError(key: Key, reason: string): KeyvalError {
  const text = `the value of ${formatKey(key)} cannot be compared, because ${reason}; check the revision from getEntry instead`;
  return new KeyvalError('KV_USAGE', text);
}
