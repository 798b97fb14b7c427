/**
 * Handles uncaught errors in `keyval-node`. The state of the process is unknown after such an error, so the node logs
 * one line and exits with code 70 instead of continuing.
 */
import { ExitCode } from '../../errors.ts';
import { createLog } from '../../io/process/log.ts';
import { toInternalError } from '../shared/failure.ts';
import type { Launcher } from './launcher.ts';

/** Installs the handler for uncaught errors. The error is logged regardless of `--log-level`. */
export function exitOnUncaughtError(launcher: Launcher): void {
  process.on('uncaughtException', (cause, origin) => {
    const error = toInternalError(cause);
    try {
      const stack = cause instanceof Error ? cause.stack : undefined;
      createLog('fatal').write('fatal', 'uncaught error', { code: error.code, origin, error: error.message, stack });
      void launcher.failed(error);
    } finally {
      process.exit(ExitCode.software);
    }
  });
}
