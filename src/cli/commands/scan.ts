/** `keyval scan` streams all keys, or the keys with a prefix, in no particular order. */
import type { ScannedEntry } from '../../client/requests/scan.ts';
import { ExitCode } from '../../errors.ts';
import { SCAN_PAGE_ENTRIES_MAX } from '../../protocol/limits.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { type BytesClient, withClient } from '../shared/connection.ts';
import { bytesField, type Document, type Format, formatOf, oneLine } from '../shared/output.ts';
import { print } from '../shared/streams.ts';

type Scanned = ScannedEntry<Uint8Array>;

/** The number of entries to request per page, unless `--limit` is lower. */
const PAGE_SIZE = 1000;
/** Output is buffered up to about this many characters before it is written. */
const CHUNK_LENGTH = 64 * 1024;

export const scan: Command = {
  name: 'scan',
  operands: [],
  summary: 'list keys and values in no particular order',
  details:
    'Prints one line per key, with a tab between the key and the value. Newlines, tabs and non-printable bytes are escaped as \\n, \\t and \\x1b, and a backslash as \\\\.',
  options: {
    prefix: valueOption('include only keys that start with this prefix'),
    'keys-only': flag('print only the keys'),
    limit: valueOption('maximum number of keys to list'),
  },
  examples: [
    ['keyval scan --prefix seat-', 'list the keys with a prefix and their values'],
    ['keyval scan --keys-only | wc -l', 'count keys'],
    ['keyval scan --output ndjson', 'print one JSON object per key'],
  ],
  async run({ values }) {
    const format = formatOf(values);
    const prefix = values.text('prefix') ?? '';
    const limit = values.wholeNumber('limit', 1) ?? Number.POSITIVE_INFINITY;
    const keysOnly = values.flag('keys-only');
    await withClient(values, (client) => list(client, { format, prefix, keysOnly, limit }));
    return ExitCode.ok;
  },
};

interface Listing {
  readonly format: Format;
  readonly prefix: string;
  readonly keysOnly: boolean;
  readonly limit: number;
}

async function list(client: BytesClient, { format, prefix, keysOnly, limit }: Listing): Promise<void> {
  const pageSize = Math.min(limit, PAGE_SIZE, SCAN_PAGE_ENTRIES_MAX);
  let text = format === 'json' ? '[' : '';
  let count = 0;
  for await (const entry of client.scan({ prefix, values: !keysOnly, pageSize })) {
    text += itemText(format, entry, count === 0);
    count += 1;
    if (count === limit) break;
    if (text.length < CHUNK_LENGTH) continue;
    await print(text);
    text = '';
  }
  await print(text + (format === 'json' ? `${count === 0 ? '' : '\n'}]\n` : ''));
}

function itemText(format: Format, entry: Scanned, isFirst: boolean): string {
  if (format === 'json') return `${isFirst ? '' : ','}\n  ${JSON.stringify(documentOf(entry))}`;
  if (format === 'ndjson') return `${JSON.stringify(documentOf(entry))}\n`;
  return `${oneLine(entry.keyBytes)}${entry.value === null ? '' : `\t${oneLine(entry.value)}`}\n`;
}

function documentOf({ keyBytes, value, revision, ttlMs }: Scanned): Document {
  const valueField = value === null ? {} : bytesField('value', value);
  return { ...bytesField('key', keyBytes), ...valueField, revision: `${revision}`, ttlMs };
}
