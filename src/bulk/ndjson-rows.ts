/**
 * Parses NDJSON into packed rows (base/wire-rows.ts). A line has the form
 * `{"key":"text","value":"text","ttlMs":12345}`; binary data goes into `key64` or `value64` as base64. Each line is
 * parsed in place, and its bytes are copied directly into the output.
 *
 * An invalid line is reported and does not stop the other lines. Empty lines, `\r\n`, a leading byte order mark and a
 * missing final newline are accepted.
 */
import { isUtf8 } from 'node:buffer';
import { copyBytes, startsWith } from '../base/bytes.ts';
import { hashSlot } from '../base/hash-slot.ts';
import { type WireRowReader, WireRowWriter } from '../base/wire-rows.ts';
import type { Code } from '../errors.ts';
import { KEY_BYTES_MAX, VALUE_BYTES_MAX } from '../protocol/limits.ts';
import { base64Bytes, readBase64 } from './base64.ts';
import type { JsonString } from './json-string.ts';
import { LineReader, LineStatus } from './line-reader.ts';

/** Describes why one line of an import failed. */
export interface LineError {
  /** The 1-based line number in the input. */
  readonly line: number;
  readonly code: Code;
  readonly message: string;
}

export interface ParsedRows {
  /** The valid rows. They have no revision yet, so those two fields hold the values of `lineOf` and `slotOf`. */
  readonly rows: Uint8Array<ArrayBuffer>;
  readonly count: number;
  /** The errors of the first `errorsMax` invalid lines. `failed` is the total number of invalid lines. */
  readonly errors: readonly LineError[];
  readonly failed: number;
  /** The number of lines read, including empty ones. */
  readonly lines: number;
}

/** The default maximum number of line errors that are reported in detail. Further errors are only counted. */
export const LINE_ERRORS_MAX = 100;

const NEWLINE = 0x0a;
const BYTE_ORDER_MARK: readonly number[] = [0xef, 0xbb, 0xbf];

/** Parses complete NDJSON lines into packed rows. `firstLine` is the line number of the first line in `text`. */
export function parseRows(text: Uint8Array, firstLine = 1, errorsMax: number = LINE_ERRORS_MAX): ParsedRows {
  // A packed row is never longer than its line, because the JSON syntax of the shortest line is longer than a row
  // header.
  const rows = new WireRowWriter(text.length);
  const errors: LineError[] = [];
  const reader = new LineReader(text, isUtf8(text));
  let failed = 0;
  let line = firstLine;
  for (let start = afterByteOrderMark(text); start < text.length; line += 1) {
    const found = text.indexOf(NEWLINE, start);
    const end = found < 0 ? text.length : found;
    if (!takeLine(reader, start, end, line, rows)) {
      failed += 1;
      if (errors.length < errorsMax) errors.push({ line, code: reader.code, message: reader.message });
    }
    start = end + 1;
  }
  const count = rows.rows;
  return { rows: rows.take(), count, errors, failed, lines: line - firstLine };
}

/** Returns the 1-based line number of the current parsed row. */
export function lineOf(row: WireRowReader): number {
  return row.epoch;
}

/** Returns the hash slot of the current parsed row. The parser computes it, so that a worker thread can do the work. */
export function slotOf(row: WireRowReader): number {
  return row.operation;
}

function afterByteOrderMark(text: Uint8Array): number {
  return startsWith(text, BYTE_ORDER_MARK) ? BYTE_ORDER_MARK.length : 0;
}

/**
 * Parses one line and appends its row, unless the line is empty. Returns false if the line is invalid; the error is
 * then in `reader`.
 */
function takeLine(reader: LineReader, start: number, end: number, line: number, rows: WireRowWriter): boolean {
  const status = reader.read(start, end);
  if (status !== LineStatus.row) return status === LineStatus.empty;
  const keyLength = lengthOf(reader.key);
  const valueLength = lengthOf(reader.value);
  if (keyLength < 0) return reader.fail(notBase64('key64'));
  if (valueLength < 0) return reader.fail(notBase64('value64'));
  if (keyLength === 0 || keyLength > KEY_BYTES_MAX) {
    return reader.fail(`the key has ${keyLength} bytes; a key must have 1 to 65,535 bytes`, 'KV_BAD_KEY');
  }
  if (valueLength > VALUE_BYTES_MAX) {
    return reader.fail(`the value has ${valueLength} bytes; the limit is ${VALUE_BYTES_MAX}`, 'KV_TOO_LARGE');
  }
  const at = rows.begin(keyLength, valueLength, reader.ttlMs, line);
  const isKeyValid = copyMember(reader.key, rows.bytes, at);
  if (!isKeyValid || !copyMember(reader.value, rows.bytes, at + keyLength)) {
    rows.dropLast(at);
    return reader.fail(notBase64(isKeyValid ? 'value64' : 'key64'));
  }
  rows.setOperation(at, hashSlot(rows.bytes, at, at + keyLength));
  return true;
}

/** Returns the decoded length of a key or value in bytes, or −1 if its length is invalid for base64. */
function lengthOf(member: JsonString): number {
  return member.base64 ? base64Bytes(member.source, member.start, member.end) : member.end - member.start;
}

function copyMember(member: JsonString, target: Uint8Array, at: number): boolean {
  const { source, start, end } = member;
  if (member.base64) return readBase64(source, start, end, target, at);
  copyBytes(source, start, end, target, at);
  return true;
}

function notBase64(name: string): string {
  return `'${name}' is not valid base64: expected A-Z a-z 0-9 + /, padded with = to a multiple of four characters`;
}
