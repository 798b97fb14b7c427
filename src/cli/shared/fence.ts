/** The lock that guards a write of the command line (L9): `--fence TOKEN`, of the key's own lock or of that of `--lock-key`. */

import type { Fence } from '../../client/input/fence.ts';
import type { Key } from '../../client/input/key-buffer.ts';
import { type OptionTable, valued } from './command-line.ts';
import { literalKey } from './key.ts';
import { usage, type Values } from './values.ts';

export const fenceOptions: OptionTable = {
  fence: valued('only while the lock is held under this token, which keyval lock passes on in KEYVAL_FENCE'),
  'lock-key': valued('with --fence: the key of that lock', 'KEY'),
};

/** @throws KeyvalError KV_USAGE */
export function fenceOf(key: Key, values: Values): { readonly fence?: Fence } {
  const token = tokenOf(values.text('fence'));
  const lockKey = values.text('lock-key');
  if (token === undefined && lockKey !== undefined) throw usage('--lock-key says whose token --fence is: give both');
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
