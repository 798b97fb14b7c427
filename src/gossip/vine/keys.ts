/** Validates the keys that users pass to a vine. Keys that start with U+0000 are reserved for election votes. */
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import { KEY_BYTES_MAX } from '../core/limits.ts';

export const RESERVED_PREFIX = '\0';

export function isReserved(key: string): boolean {
  return key.startsWith(RESERVED_PREFIX);
}

/** Returns true if `text` is a well-formed string of 1 to `bytesMax` bytes in UTF-8. */
export function isText(text: unknown, bytesMax: number): text is string {
  return typeof text === 'string' && text !== '' && text.isWellFormed() && Buffer.byteLength(text) <= bytesMax;
}

/**
 * Returns `key` if it is a valid user key.
 * @throws KeyvalError KV_BAD_KEY if it is not a string of 1 to 512 bytes, or is reserved.
 */
export function checkedKey(key: unknown): string {
  if (!isText(key, KEY_BYTES_MAX))
    throw new KeyvalError(
      'KV_BAD_KEY',
      `a vine key must be a string of 1 to ${KEY_BYTES_MAX} bytes of UTF-8, got ${describeValue(key)}`,
    );
  if (isReserved(key))
    throw new KeyvalError(
      'KV_BAD_KEY',
      `the key ${JSON.stringify(key)} starts with U+0000, which is reserved for elections`,
    );
  return key;
}
