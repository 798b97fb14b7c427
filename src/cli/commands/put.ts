/** `keyval put KEY VALUE` writes a value, optionally with a TTL or a condition. */
import type { PutOptions } from '../../client/input/request-options.ts';
import { usage } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { fenceOf, fenceOptions } from '../shared/fence.ts';
import { keyField, keyOf, keyOptions, valueBytes, valueDetails } from '../shared/key.ts';
import { printResult, revisionText } from '../shared/output.ts';
import { ttlOption } from '../shared/ttl.ts';
import type { Values } from '../shared/values.ts';

export const put: Command = {
  name: 'put',
  operands: ['KEY', 'VALUE'],
  summary: 'store a value and print its revision',
  details: `${valueDetails} The exit code is 4 if --if-absent or --if-revision is not satisfied, and 6 if the --fence token is no longer valid.`,
  options: {
    ...keyOptions,
    ttl: valueOption('time to live, such as 500ms, 90s, 10m or 1h', 'no expiry'),
    'if-absent': flag('write only if the key does not exist'),
    'if-revision': valueOption('write only if the key has this revision; 0 means that it must not exist'),
    ...fenceOptions,
  },
  examples: [
    ['keyval put greeting hello', 'store text'],
    ['keyval put picture - < picture.png', 'store the bytes of a file'],
    ['keyval put seat-7 anna --if-absent --ttl 10m', 'reserve a seat for ten minutes if it is free'],
    ['keyval put balance -5', 'store a negative number'],
    ['keyval put flags -- --verbose', 'store any other value that starts with a dash'],
    [
      'keyval put {job}.at 17 --fence "$KEYVAL_FENCE" --lock-key {job}',
      'inside keyval lock {job}, write only while that lock is still held',
    ],
  ],
  async run({ operands: [operand = '', text = ''], values, format }) {
    const key = keyOf(operand, values);
    const options = { ...conditionsOf(values), ...fenceOf(key, values) };
    const value = await valueBytes(text);
    const revision = await withClient(values, (client) => client.put(key, value, options));
    await printResult(format, { ...keyField(key), revision: `${revision}` }, revisionText(revision));
  },
};

function conditionsOf(values: Values): PutOptions {
  const ifRevision = values.revision('if-revision');
  const ifAbsent = values.flag('if-absent');
  if (ifAbsent && ifRevision !== undefined) throw usage('--if-absent cannot be combined with --if-revision');
  return {
    ...ttlOption(values),
    ...(ifRevision === undefined ? {} : { ifRevision }),
    ...(ifAbsent ? { ifAbsent } : {}),
  };
}
