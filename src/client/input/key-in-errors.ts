/**
 * Adds the key to error messages, so that a caller with many requests in flight can identify the request that failed.
 */

import { printable } from '../../base/printable.ts';
import { KeyvalError, reasonOf, withKey, withReason } from '../../errors.ts';
import { appendKey } from '../../protocol/error-texts.ts';
import type { Key } from './key-buffer.ts';

/** The maximum number of characters of a key that an error message shows. */
const SHOWN_MAX = 64;
const LOCKS_SHOWN_MAX = 4;
const utf8 = new TextDecoder('utf-8', { fatal: true });

/**
 * Returns a copy of `error` with the key appended to its message, or `error` itself if the message already contains the
 * key. The result has the property `key`.
 */
export function withKeyInMessage(error: KeyvalError, key: Key): KeyvalError {
  return withKey(withNameInMessage(error, key), key);
}

/** Like `withKeyInMessage` without the property, for the first of several keys. */
export function withNameInMessage(error: KeyvalError, key: Key): KeyvalError {
  const name = formatKey(key);
  const message = name === '' ? null : appendKey(error.message, name);
  return message === null ? error : withMessage(error, message);
}

/** Returns a copy of `error` that names the first few locks of a fence. A node does not report which one failed. */
export function withLocksInMessage(error: KeyvalError, locks: readonly { readonly key: Key }[]): KeyvalError {
  const names = locks.slice(0, LOCKS_SHOWN_MAX).map(({ key }) => formatKey(key));
  const rest = locks.length > names.length ? ` and ${locks.length - names.length} more` : '';
  return withMessage(error, `${error.message} (fenced by ${names.join(', ')}${rest})`);
}

function withMessage(error: KeyvalError, message: string): KeyvalError {
  const { outcome, revision, cycle, index, cause } = error;
  const shared = { outcome, cycle, index, cause };
  const copy = new KeyvalError(error.code, message, revision === undefined ? shared : { ...shared, revision });
  return withReason(withKey(copy, error.key), reasonOf(error));
}

/**
 * Formats a key for a one-line message: quoted if it is text, in hexadecimal otherwise. Returns '' for an empty key or
 * a non-key.
 */
export function formatKey(key: Key): string {
  if (typeof key === 'string') return key === '' ? '' : quoted(key);
  if (!(key instanceof Uint8Array) || key.length === 0) return '';
  try {
    return quoted(utf8.decode(key));
  } catch {
    return `0x${Buffer.from(key.subarray(0, SHOWN_MAX / 2)).toString('hex')}${key.length > SHOWN_MAX / 2 ? '…' : ''}`;
  }
}

function quoted(text: string): string {
  const shown = text.length > SHOWN_MAX ? `${text.slice(0, SHOWN_MAX)}…` : text;
  return `'${printable(shown)}'`;
}
