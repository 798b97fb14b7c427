/** `keyval cas KEY REVISION VALUE` writes a value only if the key has the expected revision (compare-and-swap). */
import type { SwapResult } from '../../client/connection/reply-decoders.ts';
import { KeyvalError } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { valueOption } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { fenceOf, fenceOptions } from '../shared/fence.ts';
import { keyField, keyOf, keyOptions, quoted, valueBytes, valueDetails } from '../shared/key.ts';
import { documentText, printResult } from '../shared/output.ts';
import { print } from '../shared/streams.ts';
import { ttlOption } from '../shared/ttl.ts';
import { revisionOf } from '../shared/values.ts';

export const cas: Command = {
  name: 'cas',
  operands: ['KEY', 'REVISION', 'VALUE'],
  summary: 'store a value only if the key is at REVISION (compare-and-swap)',
  details: `${valueDetails} REVISION 0 means that the key must not exist. Prints the new revision. If the revision does not match, the exit code is 4, and the error message and --output json report the current revision.`,
  options: {
    ...keyOptions,
    ttl: valueOption('time to live, such as 500ms, 90s, 10m or 1h', 'no expiry'),
    ...fenceOptions,
  },
  examples: [
    ['keyval cas counter 0 1', 'create a key that must not exist'],
    ['keyval cas counter 7710466821836505091 2', 'update a key only if it has not changed since it was read'],
  ],
  async run({ operands: [operand = '', revisionText = '', text = ''], values, format }) {
    const key = keyOf(operand, values);
    const expected = revisionOf('REVISION', revisionText);
    const options = { ...ttlOption(values), ...fenceOf(key, values) };
    const value = await valueBytes(text);
    const result = await withClient(values, (client) => client.cas(key, expected, value, options));
    const document = { ...keyField(key), ok: result.ok, revision: `${result.revision}` };
    if (!result.ok && format !== 'table') await print(`${documentText(format, document)}\n`);
    if (!result.ok) throw revisionMismatch(operand, expected, result);
    await printResult(format, document, `${result.revision}`);
  },
};

function revisionMismatch(operand: string, expected: bigint, { revision }: SwapResult): KeyvalError {
  const found = revision === 0n ? 'does not exist' : `has revision ${revision}`;
  const wanted = expected === 0n ? 'expected it not to exist' : `expected revision ${expected}`;
  return new KeyvalError('KV_CONFLICT', `the key ${quoted(operand)} ${found}; ${wanted}`, { revision });
}
