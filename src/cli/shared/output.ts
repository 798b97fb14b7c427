/**
 * Prints results in the format that `--output` selects: `table` is plain text for people and shell scripts, `json` is
 * one document, and `ndjson` is one document per line. In JSON, 64-bit numbers are strings, and bytes that are not
 * valid UTF-8 are base64-encoded in a field whose name ends in `Base64`.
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

/** An object to be printed as JSON. */
export type Document = Readonly<Record<string, unknown>>;

/**
 * Prints a single result: `document` in the JSON formats, or `line` in the table format. Newlines inside `line` are
 * escaped.
 */
export function printResult(format: Format, document: Document, line: string): Promise<void> {
  return printReport(format, document, printable(line));
}

/**
 * Prints a single result whose text form has several lines. The caller must escape user-supplied text with `table`,
 * `oneLine` or `printable`.
 */
export function printReport(format: Format, document: Document, text: string): Promise<void> {
  return print(format === 'table' ? `${text}\n` : `${documentText(format, document)}\n`);
}

/**
 * Prints a list of results: `text` for the table format, `document` for JSON, or each element of `lines` for NDJSON.
 */
export function printResults(
  format: Format,
  { document, lines, text }: { document: Document; lines: readonly object[]; text: string },
): Promise<void> {
  if (format !== 'ndjson') return printReport(format, document, text);
  return print(lines.map((line) => `${JSON.stringify(line)}\n`).join(''));
}

/** Formats the revision of a write: with a confirmation on a terminal, and as a bare number for scripts. */
export function revisionText(revision: bigint): string {
  return process.stdout.isTTY ? `OK, revision ${revision}` : `${revision}`;
}

/** Formats any value as indented JSON with a final newline. */
export function jsonText(value: unknown): string {
  return `${JSON.stringify(value, null, 2)}\n`;
}

export function documentText(format: Format, document: object): string {
  return format === 'ndjson' ? JSON.stringify(document) : JSON.stringify(document, null, 2);
}

/** Returns a JSON field for `bytes`: `{name: text}`, or `{nameBase64: …}` if the bytes are not valid UTF-8. */
export function bytesField(name: string, bytes: Uint8Array): Document {
  if (isUtf8(bytes)) return { [name]: viewOf(bytes).toString('utf8') };
  return { [`${name}Base64`]: viewOf(bytes).toString('base64') };
}

/**
 * Returns a key or a value as text on one line. Control characters and bytes that are not valid UTF-8 become `\n`,
 * `\x1b`.
 */
export function oneLine(bytes: Uint8Array): string {
  return printable(decodeLosslessly(bytes), 'exact');
}

function viewOf(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
