/** Turns the signals that a node or a long command receives into a graceful stop or an immediate exit. */
import type { Timers } from '../../base/ports.ts';
import { systemTimers } from '../../io/process/clock.ts';
import { signalExitCode } from './failure.ts';
import { onParentExit, signalsToHandle } from './parent-process.ts';

type OnSignal = (signal: NodeJS.Signals) => void;

const SIGNALS: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGINT', 'SIGHUP'];
/**
 * The period after a stop signal in which further signals count as the same request. A terminal, systemd and pm2 signal
 * every process of a service, and npm or a shell then forwards its own copy.
 */
const SAME_STOP_MS = 1000;

const exitBySignal: OnSignal = (signal) => process.exit(signalExitCode(signal));

/** Lets a signal end process 1 while it starts. Linux would discard the signal, and the node would be killed later. */
export function exitOnEarlySignal(): void {
  if (process.pid === 1) for (const signal of signalsToHandle(SIGNALS)) process.on(signal, exitBySignal);
}

/** Calls `stop` on a stop signal or when npm exits. By default, a later signal exits with 128 plus its number. */
export function onStopSignal(stop: OnSignal, exit: OnSignal = exitBySignal): void {
  const onSignal = createSignalHandler(systemTimers, stop, exit);
  for (const signal of signalsToHandle(SIGNALS)) process.on(signal, onSignal).off(signal, exitBySignal);
  onParentExit(() => stop('SIGTERM'));
}

/** Returns a handler that calls `stop` for the signals of the first second, and `exit` for later ones. */
export function createSignalHandler(timers: Timers, stop: OnSignal, exit: OnSignal): OnSignal {
  let action = stop;
  const allowExit = (): void => {
    action = exit;
  };
  return (signal) => {
    // After a stall, timers run before the signals that arrived meanwhile, so the period lasts to the end of the turn.
    timers.after(SAME_STOP_MS, () => timers.atTurnEnd(allowExit));
    action(signal);
  };
}
