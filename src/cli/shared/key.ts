/**
 * Parses and prints operands. KEY and CHANNEL are text or, with `--base64-key`, base64-encoded bytes. VALUE is either
 * the value itself or `-` for standard input.
 */
import { printable } from '../../base/printable.ts';
import { emptyKeyError, type Key, requireChannel } from '../../client/input/key-buffer.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { flag, type OptionTable } from './command-line.ts';
import { bytesField, type Document } from './output.ts';
import { encodeLosslessly } from './raw-bytes.ts';
import { note, readInput } from './streams.ts';
import type { Values } from './values.ts';

export const keyOptions: OptionTable = { 'base64-key': flag('decode KEY from base64, for binary keys') };
export const channelOptions: OptionTable = { 'base64-key': flag('decode CHANNEL from base64, for binary names') };

/**
 * Converts the KEY operand to a key, decoding it if `--base64-key` is set.
 * @throws KeyvalError KV_USAGE if the base64 is invalid, or KV_BAD_KEY if the operand is empty.
 */
export function keyOf(operand: string, values: Values): Key {
  if (operand === '') throw emptyKeyError();
  return decodeOperand('KEY', operand, values);
}

/** Does the same as `keyOf` for the CHANNEL operand. */
export function channelOf(operand: string, values: Values): Key {
  const channel = decodeOperand('CHANNEL', operand, values);
  requireChannel(channel);
  return channel;
}

/** Returns `--prefix`, and prints a note if it is repeated or looks like a Redis pattern. */
export function prefixOf(values: Values): string | undefined {
  const prefix = values.text('prefix');
  if (values.texts('prefix').length > 1) note('only the last --prefix applies; run the command once for each prefix');
  if (prefix?.endsWith('*')) note('--prefix is not a pattern, so its * matches only a literal *');
  return prefix;
}

/**
 * Returns `--prefix` for a command that takes either that option or the operand `name`, or null if it got the operand.
 * @throws KeyvalError KV_USAGE if it got both or neither, or if `--base64-key` accompanies `--prefix`.
 */
export function prefixInsteadOf(
  command: string,
  name: string,
  operand: string | undefined,
  values: Values,
): string | null {
  const prefix = prefixOf(values);
  if (operand !== undefined && prefix !== undefined) throw usage(`${name} cannot be combined with --prefix`);
  if (operand !== undefined) return null;
  if (prefix === undefined)
    throw usage(`missing ${name} or --prefix; usage: keyval ${command} ${name}, or keyval ${command} --prefix P`);
  if (values.flag('base64-key')) throw usage(`--base64-key applies to ${name} and cannot be combined with --prefix`);
  return prefix;
}

function decodeOperand(name: string, operand: string, values: Values): Key {
  return values.flag('base64-key') ? base64Key(name, operand) : literalKey(operand);
}

/**
 * Decodes the argument `name` from base64.
 * @throws KeyvalError KV_USAGE if the base64 is invalid.
 */
export function base64Key(name: string, operand: string): Key {
  const bytes = Buffer.from(operand, 'base64');
  if (bytes.toString('base64').replace(/=+$/, '') === operand.replace(/=+$/, '')) return new Uint8Array(bytes);
  throw usage(`${name} is not valid base64: '${operand}'`);
}

/**
 * Converts an argument to a key without base64 decoding. Returns a string, or the raw bytes if they are not valid
 * UTF-8.
 */
export function literalKey(argument: string): Key {
  return argument.isWellFormed() ? argument : encodeLosslessly(argument);
}

/** Returns the key as a field for JSON output: `name`, with the suffix `Base64` if the key is not valid UTF-8. */
export function keyField(key: Key, name = 'key'): Document {
  return typeof key === 'string' ? { [name]: key } : bytesField(name, key);
}

const SHOWN_LENGTH_MAX = 100;

/** Formats a key for use in a message: quoted, escaped, and truncated if it is long. */
export function quoted(operand: string): string {
  return `'${printable(operand.length > SHOWN_LENGTH_MAX ? `${operand.slice(0, SHOWN_LENGTH_MAX)}…` : operand)}'`;
}

/** Returns the error for KEY operands that do not exist. */
export function keyNotFound(operands: readonly string[]): KeyvalError {
  return new KeyvalError('KV_NOT_FOUND', `key not found: ${operands.map(quoted).join(', ')}`);
}

export const valueDetails = 'VALUE is stored byte for byte. Pass - to read it from standard input.';

/**
 * Returns the exact bytes of the operand, or of standard input if the operand is `-`.
 * @throws KeyvalError KV_TOO_LARGE if standard input exceeds the maximum value size.
 */
export function valueBytes(operand: string): Promise<Uint8Array> {
  return operand === '-' ? readInput(VALUE_BYTES_MAX) : Promise.resolve(encodeLosslessly(operand));
}
