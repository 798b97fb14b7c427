/** `keyval incr KEY [AMOUNT]` atomically adds to an integer value. */
import { usage } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { valueOption } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { fenceOf, fenceOptions } from '../shared/fence.ts';
import { keyField, keyOf, keyOptions, quoted } from '../shared/key.ts';
import { printResult } from '../shared/output.ts';
import { ttlOption } from '../shared/ttl.ts';
import type { Values } from '../shared/values.ts';

export const incr: Command = {
  name: 'incr',
  operands: ['KEY', 'AMOUNT'],
  optionalOperands: 1,
  summary: 'add to a 64-bit integer and print the result',
  details:
    'AMOUNT is the same as --by. A key that does not exist counts as 0. The exit code is 4 if the value is not an integer, and 6 if the --fence token is no longer valid.',
  options: {
    ...keyOptions,
    by: valueOption('amount to add; may be negative', '1'),
    ttl: valueOption(
      'time to live if the key is created, such as 500ms, 90s, 10m or 1h; an existing key keeps its TTL',
      'no expiry',
    ),
    ...fenceOptions,
  },
  examples: [
    ['keyval incr visits', 'add 1'],
    ['keyval incr stock -3', 'subtract 3'],
    ['keyval incr calls:anna --ttl 1m', 'count calls in a one-minute window that starts with the first call'],
  ],
  async run({ operands: [operand = '', amount], values, format }) {
    const key = keyOf(operand, values);
    const by = amountOf(amount, values);
    const options = { ...ttlOption(values), ...fenceOf(key, values) };
    const sum = await withClient(values, (client) => client.incr(key, by, options));
    await printResult(format, { ...keyField(key), value: `${sum}` }, `${sum}`);
  },
};

function amountOf(operand: string | undefined, values: Values): bigint {
  if (operand === undefined) return values.integer('by') ?? 1n;
  if (values.isGiven('by')) throw usage('pass either AMOUNT or --by, not both');
  if (!/^[+-]?\d+$/.test(operand)) throw usage(`AMOUNT must be an integer, got ${quoted(operand)}`);
  return BigInt(operand);
}
