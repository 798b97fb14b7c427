/** Maps the scopes and names of Web Locks to lock keys and back (C29). */
import { slotOfPrefix } from '../../base/hash-slot.ts';
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import { requireWellFormed } from '../input/key-buffer.ts';

/** The escape character, the separator of nested scopes, control characters and lone surrogates. */
const RESERVED = /[%/\p{Cc}\p{Cs}]/gu;
const ESCAPE_SEQUENCE = /%u([0-9A-F]{4})|%([0-9A-F]{2})/g;

/**
 * Returns the prefix of a scope's keys. It contains a hash tag, so all the keys are in one partition.
 * @throws KeyvalError KV_USAGE if the scope is not a string; KV_BAD_KEY if it cannot be part of a tagged key.
 */
export function prefixOfScope(scope: string): string {
  if (typeof scope !== 'string') throw usage(`lockManager: scope must be a string, got ${describeValue(scope)}`);
  if (scope.length > KEY_BYTES_MAX) throw scopeTooLongError();
  requireWellFormed(scope);
  const prefix = hasTag(scope) ? `${scope}/` : `${scope}/{${scope}}/`;
  if (!hasTag(prefix)) {
    const problem = `the scope ${describeValue(scope)} would have an empty hash tag`;
    throw new KeyvalError('KV_BAD_KEY', `lockManager: ${problem}; use a non-empty scope without braces`);
  }
  if (Buffer.byteLength(prefix) > KEY_BYTES_MAX) throw scopeTooLongError();
  return prefix;
}

function scopeTooLongError(): KeyvalError {
  return new KeyvalError('KV_BAD_KEY', 'lockManager: the scope is too long; its keys must fit in 65,535 bytes');
}

function hasTag(text: string): boolean {
  return slotOfPrefix(Buffer.from(text)) >= 0;
}

/**
 * Returns the key of the lock with this name. Different names have different keys.
 * @throws DOMException NotSupportedError if the key would be too long.
 */
export function keyOfName(prefix: string, name: string): string {
  // Escaping never shortens a name, and would block the process for a very long one.
  const key = name.length > KEY_BYTES_MAX ? null : prefix + name.replace(RESERVED, escapeCharacter);
  if (key !== null && Buffer.byteLength(key) <= KEY_BYTES_MAX) return key;
  const excess =
    key === null ? `at least ${prefix.length + name.length - KEY_BYTES_MAX}` : Buffer.byteLength(key) - KEY_BYTES_MAX;
  const limit = 'together with its scope, the escaped name must fit in 65,535 bytes';
  throw new DOMException(`the lock name is ${excess} bytes too long; ${limit}`, 'NotSupportedError');
}

function escapeCharacter(character: string): string {
  const digits = character.charCodeAt(0).toString(16).toUpperCase();
  return digits.length > 2 ? `%u${digits}` : `%${digits.padStart(2, '0')}`;
}

/** Returns the name for a key that starts with `prefix`, or null if no name has this key, as in a nested scope. */
export function nameOfKey(prefix: string, key: string): string | null {
  const escaped = key.slice(prefix.length);
  const name = escaped.replace(ESCAPE_SEQUENCE, (_, long?: string, short?: string) =>
    String.fromCharCode(Number.parseInt(long ?? short ?? '', 16)),
  );
  return name.replace(RESERVED, escapeCharacter) === escaped ? name : null;
}
