/** The main function of `keyval-node`: parses the command line, runs the node and reports failures. */

import { KeyvalError } from '../../errors.ts';
import { exactArguments } from '../shared/argument-bytes.ts';
import { reportFailure, toInternalError } from '../shared/failure.ts';
import { surviveClosedPipes } from '../shared/streams.ts';
import { Launcher } from './launcher.ts';
import { nodeCommandLine } from './node-command-line.ts';
import { serve } from './serve.ts';
import { exitOnUncaughtError } from './uncaught.ts';

/** Runs `keyval-node` with the given arguments and returns the exit code. */
export async function program(argv: readonly string[]): Promise<number> {
  const launcher = new Launcher(process);
  surviveClosedPipes();
  exitOnUncaughtError(launcher);
  try {
    const options = await nodeCommandLine(exactArguments(argv));
    return typeof options === 'number' ? options : await serve(options, launcher);
  } catch (failure) {
    const exitCode = reportFailure('keyval-node', failure);
    await launcher.failed(failure instanceof KeyvalError ? failure : toInternalError(failure));
    return exitCode;
  }
}
