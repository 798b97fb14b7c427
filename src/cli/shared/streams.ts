/**
 * Reads and writes the standard streams for the CLI. If the reader closes the pipe (`keyval scan | head`), the command
 * ends quietly with exit code 0. Commands whose exit code reports an outcome use `unlessReaderGone` to preserve that
 * code.
 *
 * Commands write only through this file, `Progress` and cli/lock/notes.ts. They all escape control characters, so a command
 * cannot forget to.
 */
import { printable } from '../../base/printable.ts';
import { KeyvalError } from '../../errors.ts';
import { decodeLosslessly } from './raw-bytes.ts';

/** Prevents a closed pipe from crashing the process with a stack trace. Call it once, before anything is written. */
export function surviveClosedPipes(): void {
  const ignore = (): void => undefined;
  process.stdout.on('error', ignore);
  process.stderr.on('error', ignore);
}

/** Resolves when all pending output to standard error has been flushed, or the stream has been closed. */
export function flushStderr(): Promise<void> {
  return new Promise((resolve) => {
    process.stderr.write('', () => resolve());
  });
}

/** Returns the width of the terminal in columns, or Infinity if standard output is a pipe or a file. */
export function terminalWidth(): number {
  return (process.stdout.isTTY && process.stdout.columns) || Number.POSITIVE_INFINITY;
}

/** Prints an informational line to standard error, where it does not mix with the command's results. */
export function note(text: string): void {
  printErrorLine(`keyval: ${text}`);
}

/** Writes `text` to standard error as one line, with control characters escaped. */
export function printErrorLine(text: string): void {
  process.stderr.write(`${printable(text)}\n`);
}

/** Thrown by `print` when the process that reads standard output has closed the pipe. */
export class ReaderGone extends Error {}

/**
 * Writes to standard output and resolves once the data is flushed, so that a slow reader applies backpressure. Control
 * characters other than newlines and tabs are escaped in strings, and in bytes that go to a terminal. The escaping does
 * not change the value of JSON text.
 * @throws ReaderGone if the pipe is closed.
 * @throws KeyvalError KV_CLOSED if the write fails for another reason, such as a full disk.
 */
export function print(data: string | Uint8Array): Promise<void> {
  if (typeof data === 'string') return printRaw(printable(data, 'lines'));
  return printRaw(process.stdout.isTTY ? printable(decodeLosslessly(data), 'lines') : data);
}

/**
 * Does the same as `print` without escaping, even on a terminal. Use it only if the user has requested that, as with
 * `--raw`.
 */
export function printRaw(data: string | Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    process.stdout.write(data, (error) => {
      if (error === null || error === undefined) resolve();
      else reject(toWriteError(error));
    });
  });
}

function toWriteError(error: NodeJS.ErrnoException): Error {
  if (error.code === 'EPIPE' || error.code === 'ERR_STREAM_DESTROYED') return new ReaderGone();
  return new KeyvalError('KV_CLOSED', `cannot write to standard output: ${error.message}`, { cause: error });
}

/**
 * Waits for a `print` call and ignores a closed pipe. Use it in commands whose exit code must report the outcome of
 * their work even if the output is not read.
 */
export async function unlessReaderGone(printed: Promise<void>): Promise<void> {
  try {
    await printed;
  } catch (error) {
    if (!(error instanceof ReaderGone)) throw error;
  }
}

/**
 * Reads standard input to its end.
 * @throws KeyvalError KV_TOO_LARGE if the input is longer than `bytesMax`.
 */
export async function readInput(bytesMax: number): Promise<Uint8Array> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of process.stdin) {
    chunks.push(chunk as Buffer);
    length += (chunk as Buffer).length;
    if (length > bytesMax)
      throw new KeyvalError('KV_TOO_LARGE', `standard input exceeds the limit of ${bytesMax} bytes`);
  }
  return Buffer.concat(chunks);
}
