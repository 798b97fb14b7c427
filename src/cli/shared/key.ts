/** Parses and prints the KEY operand, which is text or, with `--base64-key`, a base64-encoded binary key. */
import { printable } from '../../base/printable.ts';
import { emptyKeyError, type Key } from '../../client/input/key-buffer.ts';
import { flag, type OptionTable } from './command-line.ts';
import { bytesField, type Document } from './output.ts';
import { encodeLosslessly } from './raw-bytes.ts';
import { usage, type Values } from './values.ts';

export const keyOptions: OptionTable = { 'base64-key': flag('decode KEY from base64, for binary keys') };

/**
 * Converts the KEY operand to a key, decoding it if `--base64-key` is set.
 * @throws KeyvalError KV_USAGE if the base64 is invalid, or KV_BAD_KEY if the operand is empty.
 */
export function keyOf(operand: string, values: Values): Key {
  if (operand === '') throw emptyKeyError();
  if (!values.flag('base64-key')) return literalKey(operand);
  const bytes = Buffer.from(operand, 'base64');
  if (bytes.toString('base64').replace(/=+$/, '') === operand.replace(/=+$/, '')) return new Uint8Array(bytes);
  throw usage(`KEY is not valid base64: '${operand}'`);
}

/**
 * Converts an argument to a key without base64 decoding. Returns a string, or the raw bytes if they are not valid
 * UTF-8.
 */
export function literalKey(argument: string): Key {
  return argument.isWellFormed() ? argument : encodeLosslessly(argument);
}

/** Returns the key as a field for JSON output: `key`, or `keyBase64` if the key is not valid UTF-8. */
export function keyField(key: Key): Document {
  return typeof key === 'string' ? { key } : bytesField('key', key);
}

const SHOWN_LENGTH_MAX = 100;

/** Formats a key for use in a message: quoted, escaped, and truncated if it is long. */
export function quoted(operand: string): string {
  return `'${printable(operand.length > SHOWN_LENGTH_MAX ? `${operand.slice(0, SHOWN_LENGTH_MAX)}…` : operand)}'`;
}
