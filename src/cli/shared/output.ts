/**
 * `--output`: `table` is for people and shell scripts, `json` one document, `ndjson` one document a line. In documents a
 * 64-bit number is text, and bytes that are no UTF-8 are base64 under a name that says so.
 */

import { isUtf8 } from 'node:buffer';
import { printable } from '../../base/printable.ts';
import { decodeLosslessly } from './raw-bytes.ts';
import { print } from './streams.ts';
import type { Values } from './values.ts';

export const formats = ['table', 'json', 'ndjson'] as const;
export type Format = (typeof formats)[number];

export function formatOf(values: Values): Format {
  return values.oneOf('output', formats) ?? 'table';
}

/** Anything that JSON can hold. */
export type Document = Readonly<Record<string, unknown>>;

/** Prints one result: `document`, or `line` and a line feed. Line feeds inside `line` are escaped. */
export function printResult(format: Format, document: Document, line: string): Promise<void> {
  return printReport(format, document, printable(line));
}

/** Prints one result whose text has several lines. User text in it must have passed through `table`, `oneLine` or `printable`. */
export function printReport(format: Format, document: Document, text: string): Promise<void> {
  return print(format === 'table' ? `${text}\n` : `${documentText(format, document)}\n`);
}

/** Prints several: `text`, or all in `document`, or one a line. */
export function printResults(
  format: Format,
  { document, lines, text }: { document: Document; lines: readonly Document[]; text: string },
): Promise<void> {
  if (format !== 'ndjson') return printReport(format, document, text);
  return print(lines.map((line) => `${JSON.stringify(line)}\n`).join(''));
}

export function documentText(format: Format, document: Document): string {
  return format === 'ndjson' ? JSON.stringify(document) : JSON.stringify(document, null, 2);
}

/** `{name: text}`, or `{nameBase64: …}` when the bytes are no UTF-8. */
export function bytesField(name: string, bytes: Uint8Array): Document {
  if (isUtf8(bytes)) return { [name]: viewOf(bytes).toString('utf8') };
  return { [`${name}Base64`]: viewOf(bytes).toString('base64') };
}

/** Returns a key or a value as text on one line. Control characters and bytes that are not valid UTF-8 become `\n`, `\x1b`. */
export function oneLine(bytes: Uint8Array): string {
  return printable(decodeLosslessly(bytes), 'exact');
}

function viewOf(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
