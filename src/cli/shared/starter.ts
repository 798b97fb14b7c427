/**
 * What the process that started this one means for its end. It ends with the npm that started it, as if it had got SIGTERM.
 * A hang-up (SIGHUP) counts as SIGTERM, too, but not under `nohup`.
 */
import { outlivesHangUp } from '../../io/process/nohup.ts';
import { npmParents, watchParents } from '../../io/process/npm-parent.ts';

let isHangUpIgnored = false;

/** To be called first, while they all live. */
export function followStarter(): void {
  const parents = npmParents();
  const leave = watchParents(parents, () => process.kill(process.pid, 'SIGTERM'));
  isHangUpIgnored = outlivesHangUp(parents);
  // Node.js would end on it. The same hang-up ends npm, which is no reason any more.
  if (isHangUpIgnored) process.on('SIGHUP', leave);
}

/** Returns true if this process was started under `nohup`. */
export function ignoresHangUp(): boolean {
  return isHangUpIgnored;
}

/** Those of `signals` that mean something here: without SIGHUP under `nohup`. */
export function heeded<Signal extends NodeJS.Signals>(signals: readonly Signal[]): readonly Signal[] {
  return isHangUpIgnored ? signals.filter((signal) => signal !== 'SIGHUP') : signals;
}
