/** Prints the entries of `keyval scan` and `keyval range`. */
import type { ScannedEntry } from '../../client/requests/scan-entries.ts';
import { bytesField, type Document, type Format, oneLine } from './output.ts';
import { print } from './streams.ts';

type Scanned = ScannedEntry<Uint8Array>;

/** Output is buffered up to about this many characters before it is written. */
const CHUNK_LENGTH = 64 * 1024;

export const LISTING_DETAILS =
  'Prints one line per key, with a tab between the key and the value. Newlines, tabs and non-printable bytes are escaped as \\n, \\t and \\x1b, and a backslash as \\\\.';

/** How the items of a listing appear in the table format and in the JSON formats. */
export interface ItemFormats<T> {
  lineOf(item: T): string;
  documentOf(item: T): Document;
}

/** Prints up to `limit` entries as they arrive. */
export async function printEntries(entries: AsyncIterable<Scanned>, format: Format, limit: number): Promise<void> {
  await printItems(entries, format, { lineOf, documentOf }, limit);
}

/** Prints up to `limit` items as they arrive, and returns their number. */
export async function printItems<T>(
  items: AsyncIterable<T>,
  format: Format,
  formats: ItemFormats<T>,
  limit: number = Number.POSITIVE_INFINITY,
): Promise<number> {
  let text = format === 'json' ? '[' : '';
  let count = 0;
  for await (const item of items) {
    const line = format === 'table' ? formats.lineOf(item) : JSON.stringify(formats.documentOf(item));
    text += format === 'json' ? `${count === 0 ? '' : ','}\n  ${line}` : `${line}\n`;
    count += 1;
    if (count === limit) break;
    if (text.length < CHUNK_LENGTH) continue;
    await print(text);
    text = '';
  }
  await print(text + (format === 'json' ? `${count === 0 ? '' : '\n'}]\n` : ''));
  return count;
}

function lineOf({ keyBytes, value }: Scanned): string {
  return value === null ? oneLine(keyBytes) : `${oneLine(keyBytes)}\t${oneLine(value)}`;
}

function documentOf({ keyBytes, value, revision, ttlMs }: Scanned): Document {
  const valueField = value === null ? {} : bytesField('value', value);
  return { ...bytesField('key', keyBytes), ...valueField, revision: `${revision}`, ttlMs };
}
