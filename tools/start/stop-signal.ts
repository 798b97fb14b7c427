/**
 * Provides the AbortSignal that stops `npm start`. It aborts on Ctrl-C, SIGTERM, SIGHUP (except under `nohup`), or when
 * the parent npm process exits.
 */
import { outlivesHangUp } from '../../src/io/process/nohup.ts';
import { npmParents, watchParents } from '../../src/io/process/npm-parent.ts';

/** Why `npm start` is stopping: it received a signal, or its parent process is gone. */
export type StopReason = 'signal' | 'orphaned';

/**
 * Returns an AbortSignal that aborts with a `StopReason`. Repeated OS signals are ignored, because one Ctrl-C arrives
 * twice: from the terminal and from npm.
 */
export function stopSignal(): AbortSignal {
  const controller = new AbortController();
  const stop = (reason: StopReason): void => controller.abort(reason);
  const parents = npmParents();
  const leaveNpm = watchParents(parents, () => stop('orphaned'));
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => stop('signal'));
  process.on('SIGHUP', outlivesHangUp(parents) ? leaveNpm : () => stop('signal'));
  // The process that read the output may have exited. A failed write must not prevent the nodes from being stopped.
  process.stdout.on('error', () => stop('orphaned'));
  process.stderr.on('error', () => stop('orphaned'));
  return controller.signal;
}
