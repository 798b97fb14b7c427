/**
 * Ties the lifetime of this process to the process that started it. If npm started this process and then exits, this
 * process sends itself SIGTERM. SIGHUP is treated like SIGTERM, except under `nohup`.
 */
import { outlivesHangUp } from '../../io/process/nohup.ts';
import { npmParents, watchParents } from '../../io/process/npm-parent.ts';

let isHangUpIgnored = false;
let onExit = (): void => void process.kill(process.pid, 'SIGTERM');

/**
 * Starts watching the parent npm processes and detects `nohup`. Call it first at startup, while the parents are still
 * alive.
 */
export function watchParentProcess(): void {
  const parents = npmParents();
  const stopWatching = watchParents(parents, () => onExit());
  isHangUpIgnored = outlivesHangUp(parents);
  // Without a handler, Node.js would exit on SIGHUP. The same hang-up also kills npm, so the handler stops watching the
  // parents.
  if (isHangUpIgnored) process.on('SIGHUP', stopWatching);
}

/** Calls `handler` instead of sending SIGTERM when npm exits, which may be a result of an earlier signal. */
export function onParentExit(handler: () => void): void {
  onExit = handler;
}

/** Returns true if this process was started under `nohup`. */
export function ignoresHangUp(): boolean {
  return isHangUpIgnored;
}

/** Returns the signals that this process should react to: all of `signals`, except SIGHUP under `nohup`. */
export function signalsToHandle<Signal extends NodeJS.Signals>(signals: readonly Signal[]): readonly Signal[] {
  return isHangUpIgnored ? signals.filter((signal) => signal !== 'SIGHUP') : signals;
}
