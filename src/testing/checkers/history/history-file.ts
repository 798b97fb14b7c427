/**
 * Reads a history file line by line in chunks, because the file may exceed V8's maximum string size of 512 MiB. This is
 * the only checker module that accesses the file system.
 */

import { closeSync, openSync, readSync } from 'node:fs';
import { copyInto } from '../../../base/arrays.ts';
import { KeyvalError, usage } from '../../../errors.ts';

/** The read size, which is large enough to amortize system calls and small enough to fit in the CPU cache. */
const CHUNK_BYTES = 1024 * 1024;

/**
 * The maximum line length. It fits a set of a million elements, while a file without line breaks still fails quickly.
 */
const LINE_BYTES_MAX = 64 * 1024 * 1024;

const NEWLINE = 0x0a;

/**
 * Yields the lines of a file without their newline characters.
 * @throws KeyvalError KV_USAGE if the file cannot be read or a line is too long.
 */
export function* linesOfFile(path: string): Generator<string, void, undefined> {
  const file = orUnreadable(path, () => openSync(path, 'r'));
  try {
    yield* linesOf(file, path);
  } finally {
    closeSync(file);
  }
}

function* linesOf(file: number, path: string): Generator<string, void, undefined> {
  let buffer: Buffer = Buffer.allocUnsafe(CHUNK_BYTES);
  let filled = 0;
  for (;;) {
    const read = orUnreadable(path, () => readSync(file, buffer, filled, buffer.length - filled, null));
    if (read === 0) break;
    filled += read;
    const data = buffer.subarray(0, filled);
    let start = 0;
    for (let end = data.indexOf(NEWLINE); end !== -1; end = data.indexOf(NEWLINE, start)) {
      yield data.toString('utf8', start, end);
      start = end + 1;
    }
    // Move the incomplete last line to the start of the buffer.
    filled = data.copy(buffer, 0, start);
    if (filled === buffer.length) buffer = grow(buffer, path);
  }
  if (filled > 0) yield buffer.toString('utf8', 0, filled);
}

function grow(buffer: Buffer, path: string): Buffer {
  const bytes = buffer.length * 2;
  if (bytes > LINE_BYTES_MAX) throw usage(`${path}: a line is longer than ${LINE_BYTES_MAX} bytes`);
  return copyInto(Buffer.allocUnsafe(bytes), buffer);
}

/** Runs a file operation, and reports its failure as KV_USAGE. */
function orUnreadable<T>(path: string, operation: () => T): T {
  try {
    return operation();
  } catch (cause) {
    throw new KeyvalError('KV_USAGE', `${path}: ${(cause as Error).message}`, { cause });
  }
}
