/** One JSON object per line on standard output, by pino, without a thread of its own. */

import { type DestinationStream, type Logger, pino } from 'pino';
import type { Log, LogLevel } from '../../base/ports.ts';
import { printable } from '../../base/printable.ts';
import { openLogOutput } from './log-output.ts';

let output: DestinationStream | null = null;

export function createLog(level: LogLevel | 'silent'): Log {
  const logger = loggerOf(level);
  return {
    write(at: LogLevel, event: string, fields: Readonly<Record<string, unknown>>): void {
      logger[at](fields, event);
    },
  };
}

function loggerOf(level: LogLevel | 'silent'): Logger {
  output ??= openLogOutput((lines, since) => {
    loggerOf('warn').warn({ lines, since }, 'log lines dropped: standard output did not take them');
  });
  return pino(
    {
      level,
      base: { pid: process.pid },
      timestamp: pino.stdTimeFunctions.isoTime,
      // The log is often read on a terminal, and JSON allows DEL, C1 characters and direction marks without an escape.
      hooks: { streamWrite: (line) => printable(line, 'lines') },
      formatters: { level: (label) => ({ level: label }) },
    },
    output,
  );
}
