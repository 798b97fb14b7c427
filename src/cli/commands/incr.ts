/** `keyval incr KEY [AMOUNT]` atomically adds to an integer value. */
import { ExitCode } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { valued } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { fenceOf, fenceOptions } from '../shared/fence.ts';
import { keyField, keyOf, keyOptions, quoted } from '../shared/key.ts';
import { formatOf, printResult } from '../shared/output.ts';
import { usage, type Values } from '../shared/values.ts';

export const incr: Command = {
  name: 'incr',
  operands: ['KEY', 'AMOUNT'],
  optionalOperands: 1,
  summary: 'add to a 64-bit integer; print the sum',
  details:
    'AMOUNT is the same as --by. An absent key counts as 0. A value that is no integer: exit code 4; a fence that does not hold: 6.',
  options: {
    ...keyOptions,
    by: valued('what to add; may be negative', '1'),
    ttl: valued(
      'time to live of a key that this makes, in milliseconds, or 90s, 10m, 1h; one that is there keeps its own',
      'until deleted',
    ),
    ...fenceOptions,
  },
  examples: [
    ['keyval incr visits', 'count one'],
    ['keyval incr stock -3', 'take three away'],
    ['keyval incr calls:anna --ttl 1m', 'how many calls within a minute of the first'],
  ],
  async run({ operands: [operand = '', amount], values }) {
    const format = formatOf(values);
    const key = keyOf(operand, values);
    const by = amountOf(amount, values);
    const ttlMs = values.durationMs('ttl');
    const options = { ...(ttlMs === undefined ? {} : { ttlMs }), ...fenceOf(key, values) };
    const sum = await withClient(values, (client) => client.incr(key, by, options));
    await printResult(format, { ...keyField(key), value: `${sum}` }, `${sum}`);
    return ExitCode.ok;
  },
};

function amountOf(operand: string | undefined, values: Values): bigint {
  if (operand === undefined) return values.integer('by') ?? 1n;
  if (values.isGiven('by')) throw usage('give either AMOUNT or --by, not both');
  if (!/^[+-]?\d+$/.test(operand)) throw usage(`AMOUNT must be an integer, got ${quoted(operand)}`);
  return BigInt(operand);
}
