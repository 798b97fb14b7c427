/** The log of a vine: lines on standard error, since standard output is the program's, or the user's own function. */

import type { Log } from '../../../base/ports.ts';
import { printable } from '../../../base/printable.ts';

export type VineLogLevel = 'debug' | 'info' | 'warn' | 'error' | 'fatal';
export type VineLog = (level: VineLogLevel, message: string, fields: Readonly<Record<string, unknown>>) => unknown;

export const LOG_LEVELS: readonly (VineLogLevel | 'silent')[] = ['debug', 'info', 'warn', 'error', 'fatal', 'silent'];

const toStandardError: VineLog = (level, message, fields) => {
  const details = Object.keys(fields).length === 0 ? '' : ` ${JSON.stringify(fields)}`;
  console.error(printable(`keyval/vine ${level}: ${message}${details}`));
};

export function logOf(least: VineLogLevel | 'silent', log: VineLog | undefined, report: (error: unknown) => void): Log {
  return {
    write(level, message, fields) {
      if (LOG_LEVELS.indexOf(level) < LOG_LEVELS.indexOf(least)) return;
      // User code must not run in the middle of the member's work.
      Promise.resolve()
        .then(() => (log ?? toStandardError)(level, message, fields))
        .catch(report);
    },
  };
}
