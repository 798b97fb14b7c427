/** Creates the node's logger, which uses pino to write one JSON object per line to standard output. */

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
      // Escape DEL, C1 controls and bidirectional marks. JSON allows them unescaped, but they can disturb a terminal.
      hooks: { streamWrite: (line) => printable(line, 'lines') },
      formatters: { level: (label) => ({ level: label }) },
    },
    output,
  );
}
