/**
 * The `--fence` and `--lock-key` options, which make a write succeed only while a lock is held with the given fencing
 * token (L9). The lock is on the key being written, unless `--lock-key` names another key.
 */

import type { Fence } from '../../client/input/fence.ts';
import type { Key } from '../../client/input/key-buffer.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { type CommandOption, flag, type OptionTable, valueOption } from './command-line.ts';
import { base64Key, literalKey } from './key.ts';
import type { Values } from './values.ts';

export const fenceOptions: OptionTable = {
  fence: valueOption(
    'write only while the lock is held with this fencing token, which keyval lock provides in KEYVAL_FENCE',
  ),
  'lock-key': lockKeyOption('KEY'),
  'base64-lock-key': flag('decode --lock-key from base64, as inside keyval lock --base64-key'),
};

/** Defines `--lock-key` for a command in which it defaults to `operand`. */
export function lockKeyOption(operand: string): CommandOption {
  return valueOption('key of the lock that --fence refers to', operand);
}

/**
 * Returns the `fence` option for a write to `key`, or an empty object if `--fence` was not passed.
 * @throws KeyvalError KV_USAGE if the token or the key is invalid, or if an option lacks the one that it refines.
 */
export function fenceOf(key: Key, values: Values): { readonly fence?: Fence } {
  const token = tokenOf(values.text('fence'));
  const lockKey = values.text('lock-key');
  if (token === undefined && lockKey !== undefined) throw usage('--lock-key requires --fence');
  const isBase64 = values.flag('base64-lock-key');
  if (isBase64 && lockKey === undefined) throw usage('--base64-lock-key requires --lock-key');
  if (token === undefined) return {};
  if (lockKey === undefined) return { fence: { key, token } };
  return { fence: { key: isBase64 ? base64Key('--lock-key', lockKey) : literalKey(lockKey), token } };
}

/**
 * Returns a command's error, with advice to add `--base64-lock-key` if the fence was rejected and `--lock-key` looks
 * like base64. Any other error is returned unchanged.
 */
export function withLockKeyAdvice(error: unknown, values: Values): unknown {
  if (!(error instanceof KeyvalError) || !['KV_FENCE_PARTITION', 'KV_FENCED'].includes(error.code)) return error;
  const lockKey = values.text('lock-key');
  if (lockKey === undefined || values.flag('base64-lock-key')) return error;
  const decoded = Buffer.from(lockKey, 'base64');
  if (decoded.toString('base64') !== lockKey) return error;
  // Words such as `jobs` are valid base64 too, so require another sign: padding, an encoded hash tag or a binary KEY.
  if (!lockKey.endsWith('=') && !/\{[^}]+\}/.test(decoded.toString('latin1')) && !values.flag('base64-key'))
    return error;
  const advice = 'if --lock-key is base64, as inside keyval lock --base64-key, add --base64-lock-key';
  return new KeyvalError(error.code, `${error.message}; ${advice}`, { cause: error });
}

/** Parses `--fence`. An empty value, which an unset shell variable produces, is an error and never means "no fence". */
function tokenOf(text: string | undefined): bigint | undefined {
  if (text === undefined) return undefined;
  if (/^\d{1,20}$/.test(text)) return BigInt(text);
  const actual =
    text === '' ? 'an empty value; KEYVAL_FENCE is set only for commands that keyval lock runs' : `'${text}'`;
  throw usage(`--fence must be a fencing token in decimal digits, got ${actual}`);
}
