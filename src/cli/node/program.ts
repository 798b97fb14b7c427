/** The main function of `keyval-node`: parses the command line, runs the node and reports failures. */

import { ExitCode } from '../../errors.ts';
import { journalPrefixes } from '../../io/process/journal.ts';
import { createLog } from '../../io/process/log.ts';
import { exactArguments } from '../shared/argument-bytes.ts';
import { reportFailure, toInternalError, toKeyvalError } from '../shared/failure.ts';
import { surviveClosedPipes } from '../shared/streams.ts';
import { reportStartFailure } from './launcher.ts';
import { nodeCommandLine } from './node-command-line.ts';
import { serve } from './serve.ts';

/** Runs `keyval-node` with the given arguments and returns the exit code. */
export async function program(argv: readonly string[]): Promise<number> {
  surviveClosedPipes();
  exitOnUncaughtError();
  try {
    const configuration = await nodeCommandLine(exactArguments(argv));
    return typeof configuration === 'number' ? configuration : await serve(configuration);
  } catch (failure) {
    const exitCode = reportFailure(`${journalPrefixes(process.stderr.fd).error ?? ''}keyval-node`, failure);
    await reportStartFailure(toKeyvalError(failure));
    return exitCode;
  }
}

/**
 * Installs the handler for uncaught errors. The state of the process is unknown after such an error, so the node logs
 * one line, regardless of `--log-level`, and exits with code 70.
 */
function exitOnUncaughtError(): void {
  process.on('uncaughtException', (cause, origin) => {
    const error = toInternalError(cause);
    try {
      const stack = cause instanceof Error ? cause.stack : undefined;
      createLog('fatal').write('fatal', 'uncaught error', { code: error.code, origin, error: error.message, stack });
      void reportStartFailure(error);
    } finally {
      process.exit(ExitCode.software);
    }
  });
}
