/**
 * Logging for a standalone vine. Messages go to the user's `log` function or else to standard error, which leaves
 * standard output to the application.
 */

import type { Log } from '../../../base/ports.ts';
import { printable } from '../../../base/printable.ts';

/** The severity of a log message. */
export type VineLogLevel = 'debug' | 'info' | 'warn' | 'error' | 'fatal';
/**
 * A custom logger for the `log` option. It is called asynchronously, and anything it throws becomes an `error` event.
 */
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
      // Defer the call, so that the user's logger does not run while the gossip member is updating its state.
      Promise.resolve()
        .then(() => (log ?? toStandardError)(level, message, fields))
        .catch(report);
    },
  };
}
