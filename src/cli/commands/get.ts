/** `keyval get KEY…` prints the values of one or more keys. */

import stringWidth from 'string-width';
import { previewCollection } from '../../base/packed-preview.ts';
import { printable } from '../../base/printable.ts';
import type { Entry } from '../../client/connection/reply-decoders.ts';
import type { Key } from '../../client/input/key-buffer.ts';
import type { ReadMode } from '../../client/input/options.ts';
import { usage } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { keyField, keyNotFound, keyOf, keyOptions } from '../shared/key.ts';
import { bytesField, type Document, documentText, formatOf, jsonText } from '../shared/output.ts';
import { print, printRaw } from '../shared/streams.ts';

const READ_MODES: readonly ReadMode[] = ['strict', 'lease', 'cached', 'stale'];
/** The maximum width to which a collection's first column is padded. A longer cell does not widen the other rows. */
const COLUMN_WIDTH_MAX = 40;
const LINE_END = Buffer.from('\n');

export const get: Command = {
  name: 'get',
  operands: ['KEY'],
  takesMore: true,
  summary: 'print the values of one or more keys',
  details:
    'Prints each value followed by a newline, in the order of the keys. On a terminal, control characters are escaped and a Redis collection is shown as its first elements, unless you pass --raw. --output json adds the revision and the TTL. If a key does not exist, the other values are still printed and the exit code is 3.',
  options: {
    ...keyOptions,
    raw: flag('print the exact bytes of the value, without a trailing newline'),
    reads: valueOption(
      'read consistency: strict, lease, cached (no older than the --hot-copy of the nodes) or stale (from any replica)',
      'the --reads setting of the nodes',
    ),
  },
  examples: [
    ['keyval get greeting', 'print a value'],
    ['keyval get seat-1 seat-2 seat-3 --output ndjson', 'print one JSON object per key'],
    ['keyval get picture --raw > picture.png', 'save a binary value to a file'],
    ['keyval get greeting --output json', 'print the value with its revision and TTL'],
    [
      'keyval get greeting --reads stale --output json',
      'read even if the primary is down, and show how stale the value may be',
    ],
  ],
  async run({ operands, values }) {
    const raw = values.flag('raw');
    const format = raw && !values.isGiven('output') ? 'table' : formatOf(values);
    if (raw && format !== 'table') throw usage('--raw cannot be combined with --output json or ndjson');
    const keys = operands.map((operand) => keyOf(operand, values));
    const reads = values.oneOf('reads', READ_MODES);
    const options = reads === undefined ? {} : { reads };
    const entries = await withClient(values, (client) => Promise.all(keys.map((key) => client.getEntry(key, options))));
    const absent = operands.filter((_, index) => entries[index] === null);
    const found = entries.flatMap((entry, index) => (entry === null ? [] : [{ key: keys[index] as Key, ...entry }]));
    const documents = format === 'table' ? [] : found.map((one) => documentOf(one, reads));
    if (raw) await printRaw(Buffer.concat(found.map(({ value }) => value)));
    else if (format === 'table') await print(Buffer.concat(found.flatMap(({ value }) => [displayed(value), LINE_END])));
    else if (format === 'json' && keys.length > 1) await print(jsonText(documents));
    else await print(documents.map((document) => `${documentText(format, document)}\n`).join(''));
    if (absent.length > 0) throw keyNotFound(absent);
  },
};

/** Returns the value itself, except for a Redis collection on a terminal, which becomes a table. */
function displayed(value: Uint8Array): Uint8Array {
  const preview = process.stdout.isTTY ? previewCollection(value) : null;
  if (preview === null) return value;
  const rows = preview.rows.map((row) => row.map((cell) => printable(cell, 'exact')));
  const widths = rows.map(([first = '']) => Math.min(stringWidth(first), COLUMN_WIDTH_MAX));
  const width = widths.reduce((widest, one) => Math.max(widest, one), 0);
  const lines = rows.map(([first = '', second], at) =>
    second === undefined ? first : `${first}${' '.repeat(width - (widths[at] as number))}  ${second}`,
  );
  return Buffer.from([preview.summary, ...lines].join('\n  '));
}

interface Found extends Entry<Uint8Array> {
  readonly key: Key;
}

function documentOf({ key, value, revision, ttlMs, staleMs }: Found, reads?: ReadMode): Document {
  const age = reads === 'stale' || reads === 'cached' ? { staleMs: Number.isFinite(staleMs) ? staleMs : null } : {};
  return { ...keyField(key), ...bytesField('value', value), revision: `${revision}`, ttlMs, ...age };
}
