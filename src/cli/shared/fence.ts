/**
 * The `--fence` and `--lock-key` options, which make a write succeed only while a lock is held with the given fencing
 * token (L9). The lock is on the key being written, unless `--lock-key` names another key.
 */

import type { Fence } from '../../client/input/fence.ts';
import type { Key } from '../../client/input/key-buffer.ts';
import { usage } from '../../errors.ts';
import { type CommandOption, type OptionTable, valueOption } from './command-line.ts';
import { literalKey } from './key.ts';
import type { Values } from './values.ts';

export const fenceOptions: OptionTable = {
  fence: valueOption(
    'write only while the lock is held with this fencing token, which keyval lock provides in KEYVAL_FENCE',
  ),
  'lock-key': lockKeyOption('KEY'),
};

/** Defines `--lock-key` for a command in which it defaults to `operand`. */
export function lockKeyOption(operand: string): CommandOption {
  return valueOption('key of the lock that --fence refers to', operand);
}

/**
 * Returns the `fence` option for a write to `key`, or an empty object if `--fence` was not passed.
 * @throws KeyvalError KV_USAGE if the token is invalid, or if `--lock-key` was passed without `--fence`.
 */
export function fenceOf(key: Key, values: Values): { readonly fence?: Fence } {
  const token = tokenOf(values.text('fence'));
  const lockKey = values.text('lock-key');
  if (token === undefined && lockKey !== undefined) throw usage('--lock-key requires --fence');
  return token === undefined ? {} : { fence: { key: lockKey === undefined ? key : literalKey(lockKey), token } };
}

/** Parses `--fence`. An empty value, which an unset shell variable produces, is an error and never means "no fence". */
function tokenOf(text: string | undefined): bigint | undefined {
  if (text === undefined) return undefined;
  if (/^\d{1,20}$/.test(text)) return BigInt(text);
  const actual =
    text === '' ? 'an empty value; KEYVAL_FENCE is set only for commands that keyval lock runs' : `'${text}'`;
  throw usage(`--fence must be a fencing token in decimal digits, got ${actual}`);
}
