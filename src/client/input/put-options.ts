/** Validates the options of `put` and `set`, and explains how to translate the arguments of the Redis command SET. */
import type { OptionTable } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import type { PutOptions } from './request-options.ts';

/**
 * Maps each upper-cased Redis SET option to its keyval equivalent. `expiration` and `condition` are option names of
 * node-redis.
 */
const REPLACEMENTS: ReadonlyMap<string, string> = new Map([
  ['EX', '{ ttlMs: seconds * 1000 }'],
  ['PX', '{ ttlMs: milliseconds }'],
  ['EXAT', '{ ttlMs: unixSeconds * 1000 - Date.now() }'],
  ['PXAT', '{ ttlMs: unixMilliseconds - Date.now() }'],
  ['EXPIRATION', '{ ttlMs: milliseconds }'],
  ['KEEPTTL', '{ ttlMs } with the ttlMs that getEntry returns'],
  ['NX', '{ ifAbsent: true }'],
  ['XX', '{ ifRevision } with the revision that getEntry returns'],
  ['CONDITION', '{ ifAbsent: true } or { ifRevision }'],
]);

/**
 * Rejects invalid options, and any argument after them: ignoring `'EX', 10` would store a key that never expires.
 * @throws KeyvalError KV_USAGE
 */
export function validatePutOptions(
  method: 'put' | 'set',
  table: OptionTable<PutOptions>,
  options: PutOptions | undefined,
  surplus: readonly unknown[] = [],
): void {
  const fault = options === undefined ? null : table.validate(options);
  if (fault === null && surplus.every((argument) => argument === undefined)) return;
  const redis = [options, ...surplus].flatMap(namesIn).find((name) => REPLACEMENTS.has(name.toUpperCase()));
  if (redis !== undefined) {
    const fix = `pass ${REPLACEMENTS.get(redis.toUpperCase())} as the third argument`;
    throw new KeyvalError('KV_USAGE', `${method}: the Redis option ${redis} is not supported; ${fix}`);
  }
  throw new KeyvalError('KV_USAGE', fault ?? `${method} takes a key, a value and one object of options, but got more`);
}

function namesIn(argument: unknown): string[] {
  if (typeof argument === 'string') return [argument];
  return typeof argument === 'object' && argument !== null ? Object.keys(argument) : [];
}
