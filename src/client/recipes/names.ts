/**
 * Validates the arguments that recipes share, and derives their keys. A derived key has the form
 * `NAME/KIND/PART/.keep`, where PART has no slash, so the key identifies the name and the part unambiguously.
 */
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { KEEP_SUFFIX } from '../../protocol/limits.ts';
import { rejectOversizedKey } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';

const NAME_BYTES_MAX = 1024;
/** The longest window, period or TTL of a recipe, which is about ten years. */
export const DURATION_MS_MAX: number = 3660 * 86_400_000;

/** Returns true if the name has a hash tag, as base/hash-slot.ts defines it. */
function hasTag(name: string): boolean {
  return /^[^{]*\{[^}]+\}/.test(name);
}

/** Returns why `name` cannot be the name of a recipe, or null if it can. */
export function nameProblem(name: string): string | null {
  if (name === '' || Buffer.byteLength(name) > NAME_BYTES_MAX) return `must have 1 to ${NAME_BYTES_MAX} bytes`;
  if (!name.isWellFormed()) return 'contains a lone surrogate, which UTF-8 cannot encode';
  if (/[{}]/.test(name) && !hasTag(name))
    return "has braces but no hash tag; remove them, or use a tag as in '{app}/a'";
  return name.endsWith(KEEP_SUFFIX) ? `ends with '${KEEP_SUFFIX}', which is reserved for the state of recipes` : null;
}

/** @throws KeyvalError KV_USAGE if `name` is not a string; KV_BAD_KEY if it cannot be the name of a recipe. */
export function requireName(call: string, name: string): void {
  if (typeof name !== 'string') throw usage(`${call}: the name must be a string, got ${describeValue(name)}`);
  const problem = nameProblem(name);
  if (problem !== null) throw new KeyvalError('KV_BAD_KEY', `${call}: the name ${describeValue(name)} ${problem}`);
}

/** @throws KeyvalError KV_USAGE unless `value` is an integer from 1 to `max`. */
export function requireInteger(call: string, what: string, value: number, max: number): void {
  if (Number.isInteger(value) && value >= 1 && value <= max) return;
  throw usage(`${call}: ${what} must be an integer from 1 to ${max}, got ${describeValue(value)}`);
}

/** @throws KeyvalError KV_USAGE unless `body` is a function. `call` is the method with its parameters. */
export function requireBody(call: string, body: unknown): void {
  if (typeof body !== 'function')
    throw usage(`${call} requires a function as its last argument, got ${describeValue(body)}`);
}

/** Creates the error for a caller that disagrees with others on the count of a barrier or latch. */
export function countMismatchError(kind: string, name: string, given: number, inUse: number): KeyvalError {
  const text = `the ${kind} ${formatKey(name)} is in use with a count of ${inUse}, got ${given}; pass the same count everywhere, or use another name`;
  return usage(text);
}

/**
 * Encodes any string as a key segment without slashes, braces or lone surrogates. Different IDs have different results.
 * @throws KeyvalError KV_USAGE if `id` is not a string; KV_BAD_KEY if it is longer than any key.
 */
export function escapeId(id: string): string {
  if (typeof id !== 'string') throw usage(`the ID must be a string, got ${describeValue(id)}`);
  rejectOversizedKey(id);
  return id.replace(/[%/{}\p{Surrogate}]/gu, (unit) => {
    const hex = unit.charCodeAt(0).toString(16).toUpperCase();
    return hex.length > 2 ? `%u${hex}` : `%${hex}`;
  });
}

/** Returns the prefix of a recipe's keys. They are in the same partition as the key `name`. */
export function statePrefix(name: string, kind: 'barrier' | 'distribute' | 'latch' | 'once' | 'schedule'): string {
  return hasTag(name) ? `${name}/${kind}/` : `${name}/${kind}{${name}}/`;
}

const JOB_STATE =
  /^\.schedules\/|\/(schedule(\{.{1,1024}\})?\/state|distribute(\{.{1,1024}\})?\/(items|share)\/\w+)\/\.keep$/s;

/** Returns true if a key that ends with `KEEP_SUFFIX` belongs to `schedule` or `distribute`. */
export function isJobState(key: string): boolean {
  return JOB_STATE.test(key);
}

/** Returns what follows `name` in the key of an item's lock. Its tag is the name's, or else the item's, or else the item. */
export function itemSuffix(name: string, item: string): string {
  const tag = /^[^{]*\{([^}]+)\}/.exec(item)?.[1] ?? item;
  return `/item/${escapeId(item)}${hasTag(name) ? '' : `{${tag.toWellFormed()}}`}`;
}

/** Returns the key of a rate limiter's counter. It has a hash tag only if `name` has one. */
export function counterKey(name: string, id: string): string {
  return `${name}/rate/${escapeId(id)}${KEEP_SUFFIX}`;
}

/** Returns the key of a token bucket. It differs from the counter's, so that a deployment can change the algorithm. */
export function bucketKey(name: string, id: string): string {
  return `${name}/bucket/${escapeId(id)}${KEEP_SUFFIX}`;
}
