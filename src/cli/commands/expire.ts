/** `keyval expire KEY TTL` sets or removes the TTL of a key. */

import { durationMsOf } from '../../base/quantities.ts';
import { ExitCode, KeyvalError } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { valued } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { fenceOf, fenceOptions } from '../shared/fence.ts';
import { keyField, keyOf, keyOptions, quoted } from '../shared/key.ts';
import { formatOf, printResult } from '../shared/output.ts';
import { usage } from '../shared/values.ts';

const NEVER = 'never';

export const expire: Command = {
  name: 'expire',
  operands: ['KEY', 'TTL'],
  summary: 'give a key another time to live',
  details:
    'TTL is in milliseconds, or 90s, 10m, 1h; never: it stays until it is deleted. The value and its revision stay. Absent: exit code 3. A condition that does not hold: exit code 4, a fence: 6.',
  options: { ...keyOptions, 'if-revision': valued('only when the key has this revision'), ...fenceOptions },
  examples: [
    ['keyval expire seat-7 10m', 'ten minutes from now on'],
    ['keyval expire seat-7 never', 'until it is deleted'],
  ],
  async run({ operands: [operand = '', span = ''], values }) {
    const format = formatOf(values);
    const key = keyOf(operand, values);
    const ttlMs = span === NEVER ? Number.POSITIVE_INFINITY : (durationMsOf(span) ?? 0);
    if (ttlMs === 0) throw usage(`TTL is a time in milliseconds (or 90s, 10m, 1h) above 0, or never, not '${span}'`);
    const ifRevision = values.revision('if-revision');
    const options = { ...(ifRevision === undefined ? {} : { ifRevision }), ...fenceOf(key, values) };
    const isThere = await withClient(values, (client) => client.expire(key, ttlMs, options));
    if (!isThere) throw new KeyvalError('KV_NOT_FOUND', `there is no key ${quoted(operand)}`);
    const document = { ...keyField(key), ttlMs: span === NEVER ? null : ttlMs };
    await printResult(format, document, span === NEVER ? 'stays until it is deleted' : `expires in ${span}`);
    return ExitCode.ok;
  },
};
