/** Prints the entries of `keyval scan` and `keyval range`. */
import type { ScannedEntry } from '../../client/requests/scan-entries.ts';
import { bytesField, type Document, type Format, oneLine } from './output.ts';
import { print } from './streams.ts';

type Scanned = ScannedEntry<Uint8Array>;

/** Output is buffered up to about this many characters before it is written. */
const CHUNK_LENGTH = 64 * 1024;

export const LISTING_DETAILS =
  'Prints one line per key, with a tab between the key and the value. Newlines, tabs and non-printable bytes are escaped as \\n, \\t and \\x1b, and a backslash as \\\\.';

/** Prints up to `limit` entries as they arrive. */
export async function printEntries(entries: AsyncIterable<Scanned>, format: Format, limit: number): Promise<void> {
  let text = format === 'json' ? '[' : '';
  let count = 0;
  for await (const entry of entries) {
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
