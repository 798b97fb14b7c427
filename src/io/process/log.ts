/**
 * Creates the node's logger, which uses pino to write one JSON object per line to standard output. It writes
 * synchronously, but without blocking. If a write fails because the reader has stalled or the disk is full, the lines
 * are buffered and retried. When the buffer is full, further lines are dropped and counted.
 */

import { constants, fstatSync, openSync } from 'node:fs';
import { type DestinationStream, type Logger, pino } from 'pino';
import { AUDIT_EVENT, type Log, type LogLevel } from '../../base/ports.ts';
import { printable } from '../../base/printable.ts';
import { journalPrefixes } from './journal.ts';

interface LogOutput extends DestinationStream {
  isBackedUp(): boolean;
}

let sharedOutput: LogOutput | null = null;

const STANDARD_OUTPUT = 1;
const BUFFER_BYTES_MAX: number = 1024 * 1024;
const RETRY_MS = 100;
/** At exit, the number of 100 ms retries that give a slow reader time to receive the buffered lines. */
const LAST_TRIES = 10;

/** Called once the log buffer has been flushed, with the numbers of dropped lines and the time of the first drop. */
type OnDropped = (lines: number, since: Date, auditLines: number) => void;

/** Opens the log destination. Create only one per process, so that partly written lines are never interleaved. */
function openLogOutput(onDropped: OnDropped): LogOutput {
  let dropped = 0;
  let auditDropped = 0;
  let bufferedBytes = 0;
  let since = new Date();
  let timer: NodeJS.Timeout | null = null;
  let tries = 0;
  const output = pino.destination({
    dest: descriptor(),
    sync: true,
    maxLength: BUFFER_BYTES_MAX,
    retryEAGAIN: () => {
      tries -= 1;
      return tries >= 0;
    },
  });
  const retry = (): void => {
    timer = null;
    output.write(''); // This flushes the buffer. A failure sets the timer again.
    if (timer !== null || dropped === 0) return;
    const [lines, auditLines] = [dropped, auditDropped];
    dropped = 0;
    auditDropped = 0;
    onDropped(lines, since, auditLines);
  };
  // Remove pino's error listener, which throws, and stops logging after EPIPE although a named pipe may get a new
  // reader.
  output.removeAllListeners('error');
  output.on('error', () => {
    timer ??= setTimeout(retry, RETRY_MS).unref();
  });
  output.on('write', (bytes: number) => {
    bufferedBytes -= bytes;
  });
  output.on('drop', (line: string) => {
    bufferedBytes -= Buffer.byteLength(line);
    if (line.endsWith(`"msg":"${AUDIT_EVENT}"}\n`)) auditDropped += 1;
    if (dropped === 0) since = new Date();
    dropped += 1;
  });
  process.once('exit', () => {
    tries = LAST_TRIES;
    if (timer !== null) retry();
  });
  return {
    write(line) {
      bufferedBytes = (timer === null ? 0 : bufferedBytes) + Buffer.byteLength(line);
      output.write(line);
    },
    isBackedUp: () => timer !== null && bufferedBytes > BUFFER_BYTES_MAX / 2,
  };
}

/**
 * Returns a descriptor for standard output whose writes do not block.
 *
 * A pipe or terminal is reopened with O_NONBLOCK, so that other processes that share it are unaffected. If that fails
 * (for a socket, another user's pipe, or outside Linux), accessing `process.stdout` makes Node.js switch a pipe or
 * socket to non-blocking mode. A regular file is used as it is, which preserves its write offset.
 */
function descriptor(): number {
  if (fstatSync(STANDARD_OUTPUT).isFile()) return STANDARD_OUTPUT;
  try {
    const { O_WRONLY, O_NONBLOCK, O_NOCTTY } = constants;
    return openSync(`/proc/self/fd/${STANDARD_OUTPUT}`, O_WRONLY | O_NONBLOCK | O_NOCTTY);
  } catch {
    void process.stdout;
    return STANDARD_OUTPUT;
  }
}

export function createLog(level: LogLevel | 'silent'): Log {
  const logger = loggerOf(level);
  const auditLogger = level === 'silent' ? logger : logger.child({}, { level: 'info' });
  return {
    write(at: LogLevel, event: string, fields: Readonly<Record<string, unknown>>): void {
      (event === AUDIT_EVENT ? auditLogger : logger)[at](fields, event);
    },
    isBackedUp: () => sharedOutput?.isBackedUp() === true,
  };
}

function loggerOf(level: LogLevel | 'silent'): Logger {
  sharedOutput ??= openLogOutput((lines, since, auditLines) => {
    loggerOf('warn').warn({ lines, since }, 'log lines dropped: standard output did not take them');
    if (auditLines > 0)
      loggerOf('warn').warn({ action: 'lines-dropped', target: 'output', lines: auditLines }, AUDIT_EVENT);
  });
  const prefixes = journalPrefixes(STANDARD_OUTPUT);
  const prefixOf = (line: string): string => prefixes[/^{"level":"(\w+)"/.exec(line)?.[1] ?? ''] ?? '';
  return pino(
    {
      level,
      base: { pid: process.pid },
      timestamp: pino.stdTimeFunctions.isoTime,
      // Escape DEL, C1 controls and bidirectional marks. JSON allows them unescaped, but they can disturb a terminal.
      hooks: { streamWrite: (line) => prefixOf(line) + printable(line, 'lines') },
      formatters: { level: (label) => ({ level: label }) },
    },
    sharedOutput,
  );
}
