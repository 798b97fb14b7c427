/** `keyval expire KEY TTL` sets or removes the TTL of a key. */

import type { Command } from '../shared/command.ts';
import { valueOption } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { fenceOf, fenceOptions } from '../shared/fence.ts';
import { keyField, keyNotFound, keyOf, keyOptions } from '../shared/key.ts';
import { printResult } from '../shared/output.ts';
import { NEVER, parseTtlOperand } from '../shared/ttl.ts';

export const expire: Command = {
  name: 'expire',
  operands: ['KEY', 'TTL'],
  summary: 'set or remove the time to live (TTL) of a key',
  details:
    'TTL is a duration with a unit, such as 500ms, 90s, 10m or 1h, or "never" to remove the expiry. The value and its revision do not change. The exit code is 3 if the key does not exist, 4 if --if-revision does not match, and 6 if the --fence token is no longer valid.',
  options: {
    ...keyOptions,
    'if-revision': valueOption('change the TTL only if the key has this revision'),
    ...fenceOptions,
  },
  examples: [
    ['keyval expire seat-7 10m', 'expire the key in ten minutes'],
    ['keyval expire seat-7 never', 'remove the expiry'],
  ],
  async run({ operands: [operand = '', span = ''], values, format }) {
    const key = keyOf(operand, values);
    const ttlMs = parseTtlOperand(span);
    const ifRevision = values.revision('if-revision');
    const options = { ...(ifRevision === undefined ? {} : { ifRevision }), ...fenceOf(key, values) };
    const exists = await withClient(values, (client) => client.expire(key, ttlMs, options));
    if (!exists) throw keyNotFound([operand]);
    const document = { ...keyField(key), ttlMs: span === NEVER ? null : ttlMs };
    await printResult(format, document, span === NEVER ? 'never expires' : `expires in ${span}`);
  },
};
