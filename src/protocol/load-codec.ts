/**
 * Encodes and decodes bulk imports. A LOAD request carries a chunk of NDJSON rows, and the LODD reply reports how many
 * were written. The node reads the request in place.
 */
import { readU16, readU32, writeU32 } from '../base/bytes.ts';
import { type Code, codeOfWire, codes, KeyvalError } from '../errors.ts';
import type { FrameWriter } from './frame-writer.ts';

/**
 * The body of LOAD, the request that imports a chunk of rows:
 *
 *   timeLeftMs u32 | flags u8 (0) | complete lines of NDJSON …
 */
export const LOAD_FLAGS = 4;
export const LOAD_LINES = 5;

/**
 * The body of LODD, the reply to an import request:
 *
 *   rows u32 (lines written) | failed u32 (lines not written) | count u16 | failure × count | leftOut u32, unless 0
 *   failure: line u32 (1-based) | code u16 | textLength u16 | text
 */
export const LOADED_ROWS = 0;
export const LOADED_FAILED = 4;
export const LOADED_COUNT = 8;
export const LOADED_FAILURES = 10;
const FAILURE_CODE = 4;
const FAILURE_TEXT_LENGTH = 6;
const FAILURE_TEXT = 8;

/** The maximum size of the error message for one failed line. Longer messages are truncated. */
export const FAILURE_TEXT_BYTES_MAX = 1000;

/** The reason why one line of an import chunk was not written. */
export interface LoadFailure {
  /** The line number within the chunk, starting at 1. */
  readonly line: number;
  readonly code: Code;
  readonly message: string;
}

/** The result of importing one chunk of rows. */
export interface LoadResult {
  /** The number of lines that were written. */
  readonly rows: number;
  /** The number of lines that failed. */
  readonly failed: number;
  /** The number of saved versions that were left out because their keys have a history in this cluster, unless it is 0. */
  readonly leftOut?: number;
  /** The details of up to the first 100 failed lines, in line order. */
  readonly failures: readonly LoadFailure[];
}

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export function encodeLoad(timeLeftMs: number, lines: Uint8Array): Uint8Array {
  const body = new Uint8Array(LOAD_LINES + lines.length);
  writeU32(body, 0, timeLeftMs);
  body.set(lines, LOAD_LINES);
  return body;
}

export function writeLoaded(writer: FrameWriter, opcode: number, messageId: number, result: LoadResult): void {
  writer.begin(opcode, messageId);
  writer.u32(result.rows);
  writer.u32(result.failed);
  writer.u16(result.failures.length);
  for (const { line, code, message } of result.failures) {
    const text = encoder.encode(message);
    const length = truncatedLength(text, FAILURE_TEXT_BYTES_MAX);
    writer.u32(line);
    writer.u16(codes[code].wire);
    writer.u16(length);
    writer.bytes(text, 0, length);
  }
  if (result.leftOut) writer.u32(result.leftOut);
  writer.end();
}

/** Returns the length of the longest prefix of UTF-8 `text` that fits in `most` bytes without splitting a character. */
function truncatedLength(text: Uint8Array, limit: number): number {
  if (text.length <= limit) return text.length;
  let length = limit;
  while (length > 0 && ((text[length] as number) & 0xc0) === 0x80) length -= 1;
  return length;
}

/**
 * Decodes the reply to an import request.
 * @throws KeyvalError KV_BAD_FRAME if the list of failures is truncated.
 */
export function decodeLoaded(body: Uint8Array): LoadResult {
  const failures: LoadFailure[] = [];
  const count = readU16(body, LOADED_COUNT);
  let at = LOADED_FAILURES;
  for (let index = 0; index < count; index += 1) {
    const textStart = at + FAILURE_TEXT;
    if (textStart > body.length) throw truncatedError();
    const textEnd = textStart + readU16(body, at + FAILURE_TEXT_LENGTH);
    if (textEnd > body.length) throw truncatedError();
    const code = codeOfWire(readU16(body, at + FAILURE_CODE));
    failures.push({ line: readU32(body, at), code, message: decoder.decode(body.subarray(textStart, textEnd)) });
    at = textEnd;
  }
  const leftOut = at + 4 <= body.length && { leftOut: readU32(body, at) };
  return { rows: readU32(body, LOADED_ROWS), failed: readU32(body, LOADED_FAILED), failures, ...leftOut };
}

function truncatedError(): KeyvalError {
  return new KeyvalError('KV_BAD_FRAME', 'malformed LODD reply: the list of failures is truncated');
}
