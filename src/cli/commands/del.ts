/** `keyval del KEY…` deletes one or more keys, and `keyval del --prefix P` all keys with a prefix. */

import { counted } from '../../base/counted.ts';
import type { Key } from '../../client/input/key-buffer.ts';
import type { DeleteOptions } from '../../client/input/request-options.ts';
import { throwIfAnyFailed } from '../../client/requests/many-keys.ts';
import { KeyvalError, usage } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { type BytesClient, withClient } from '../shared/connection.ts';
import { previewDeletion } from '../shared/deletion-preview.ts';
import { fenceOf, fenceOptions } from '../shared/fence.ts';
import { keyField, keyNotFound, keyOf, keyOptions, prefixInsteadOf, quoted } from '../shared/key.ts';
import { bytesField, type Document, documentText, type Format, jsonText, printResult } from '../shared/output.ts';
import { print } from '../shared/streams.ts';
import type { Values } from '../shared/values.ts';

const LINE_END = Buffer.from('\n');
const OPTIONS_FOR_NAMED_KEYS = ['print', 'if-revision', ...Object.keys(fenceOptions)];

export const del: Command = {
  name: 'del',
  operands: ['KEY'],
  optionalOperands: 1,
  takesMore: true,
  summary: 'delete one or more keys, or all keys with a prefix',
  details: [
    'Each key is deleted separately, not atomically. With --print, only one of several concurrent callers receives the value. The exit code is 3 if a key did not exist (the others are still deleted), 4 if --if-revision does not match, and 6 if the --fence token is no longer valid.',
    '--prefix skips ephemeral keys, prints the number of deleted keys, and exits with 0 even if there were none. The prefix is not a pattern and must not be empty.',
  ].join('\n\n'),
  options: {
    ...keyOptions,
    prefix: valueOption('delete all keys that start with this prefix, instead of KEY'),
    'dry-run': flag('with --prefix, list the keys and delete nothing'),
    print: flag('print the deleted value'),
    'if-revision': valueOption('delete only if the key has this revision'),
    ...fenceOptions,
  },
  examples: [
    ['keyval del greeting', 'delete a key'],
    ['keyval del seat-1 seat-2 seat-3', 'delete several keys'],
    ['keyval del --prefix cache/ --dry-run', 'list the keys that would be deleted'],
    ['keyval del --prefix cache/', 'delete all keys that start with cache/'],
    ['keyval del code --print', 'read and delete a one-time code atomically'],
  ],
  async run({ operands, values, format }) {
    values.rejectRepeated('prefix', 'run the command once for each prefix');
    const prefix = prefixInsteadOf('del', 'KEY', operands[0], values);
    if (prefix !== null) return deletePrefix(prefix, format, values);
    if (values.flag('dry-run')) throw usage('--dry-run needs --prefix; to check named keys, use keyval get');
    const isSingle = operands.length === 1;
    const ifRevision = values.revision('if-revision');
    const prints = values.flag('print');
    if (ifRevision !== undefined && prints) throw usage('--print cannot be combined with --if-revision');
    if (ifRevision !== undefined && !isSingle)
      throw usage('--if-revision applies to one key; delete the keys one by one');
    const targets = [...new Set(operands)].map((operand): Target => {
      const key = keyOf(operand, values);
      const condition = ifRevision === undefined ? {} : { ifRevision };
      return { operand, key, options: { ...condition, ...fenceOf(key, values) } };
    });
    const settled = await withClient(values, (client) =>
      Promise.allSettled(targets.map((target) => deleteKey(client, target, prints))),
    );
    // Print the results even if deleting another key failed, because a value that --print fetched no longer exists in
    // the cluster.
    const results = settled.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
    const absent = results.filter(({ deleted }) => !deleted);
    if (results.length > (isSingle ? absent.length : 0)) await print(outputOf(results, { format, prints, isSingle }));
    throwIfAnyFailed(settled);
    if (absent.length > 0) throw keyNotFound(absent.map(({ operand }) => operand));
  },
};

async function deletePrefix(prefix: string, format: Format, values: Values): Promise<void> {
  if (prefix === '') throw usage('--prefix must not be empty, because that would delete every key');
  const option = OPTIONS_FOR_NAMED_KEYS.find((name) => values.isGiven(name));
  if (option !== undefined) throw usage(`--${option} cannot be combined with --prefix; name the keys instead`);
  if (values.flag('dry-run')) return withClient(values, (client) => previewDeletion(client, prefix, format));
  const deleted = await withClient(values, (client) =>
    client.deletePrefix(prefix).catch((cause: unknown) => {
      if (!(cause instanceof KeyvalError)) throw cause;
      const state = `some keys with the prefix ${quoted(prefix)} may have been deleted, and it is safe to repeat the command`;
      throw new KeyvalError(cause.code, `${cause.message}; ${state}`, { cause });
    }),
  );
  await printResult(format, { prefix, deleted }, `deleted ${counted(deleted, 'key')}`);
}

interface Target {
  readonly operand: string;
  readonly key: Key;
  readonly options: DeleteOptions;
}

interface Result extends Target {
  readonly deleted: boolean;
  /** The deleted value. Null without --print, or if the key did not exist. */
  readonly value: Uint8Array | null;
}

async function deleteKey(client: BytesClient, target: Target, prints: boolean): Promise<Result> {
  if (!prints) return { ...target, deleted: await client.delete(target.key, target.options), value: null };
  const value = await client.getAndDelete(target.key, target.options);
  return { ...target, deleted: value !== null, value };
}

function outputOf(
  results: readonly Result[],
  { format, prints, isSingle }: { format: Format; prints: boolean; isSingle: boolean },
): string | Uint8Array {
  if (format === 'json' && !isSingle) return jsonText(results.map(documentOf));
  if (format !== 'table') return results.map((result) => `${documentText(format, documentOf(result))}\n`).join('');
  if (prints) return Buffer.concat(results.flatMap(({ value }) => (value === null ? [] : [value, LINE_END])));
  const count = results.filter(({ deleted }) => deleted).length;
  return isSingle ? 'deleted\n' : `deleted ${counted(count, 'key')}\n`;
}

function documentOf({ key, deleted, value }: Result): Document {
  return { ...keyField(key), deleted, ...(value === null ? {} : bytesField('value', value)) };
}
