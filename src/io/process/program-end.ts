/**
 * Runs callbacks just before the process exits, so that a client can still send a final message; the kernel delivers
 * data written to a socket even after the exit. All callbacks share one 'exit' listener, and none keeps the process
 * alive.
 *
 * A fatal signal ends the process without an 'exit' event, and adding a signal listener disables that default. Signal
 * handling is therefore opt-in and preserves the application's behaviour: the listener removes itself before other
 * listeners run, and if there are none, it runs the callbacks and raises the signal again.
 */
import type { ProcessExit } from '../../base/ports.ts';

const SIGNALS: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGINT', 'SIGHUP'];

/** PID 1, the first process in a container, is not terminated by signals for which it has no handler. */
const FIRST_PID = 1;

const listeners: Set<() => void> = new Set();
const signalListeners: Set<() => void> = new Set();

export const programEnd: ProcessExit = {
  listen(ends, bySignal) {
    if (listeners.size === 0) process.on('exit', onExit);
    listeners.add(ends);
    if (bySignal && process.pid !== FIRST_PID) {
      if (signalListeners.size === 0) for (const signal of SIGNALS) listenTo(signal);
      signalListeners.add(ends);
    }
    return () => {
      if (listeners.delete(ends) && listeners.size === 0) process.off('exit', onExit);
      if (signalListeners.delete(ends) && signalListeners.size === 0)
        for (const signal of SIGNALS) process.off(signal, onSignal);
    };
  },
};

function onExit(): void {
  notify(listeners);
}

/** Runs the exit callbacks. Errors are ignored so that they cannot change how the process exits. */
function notify(all: ReadonlySet<() => void>): void {
  for (const ends of all) {
    try {
      ends();
    } catch {
      // If a callback fails to release its locks, they are freed when their leases expire.
    }
  }
}

/** Installs the signal listener ahead of all existing listeners. */
function listenTo(signal: NodeJS.Signals): void {
  process.prependListener(signal, onSignal);
}

function onSignal(signal: NodeJS.Signals): void {
  process.off(signal, onSignal);
  if (process.listenerCount(signal) === 0) {
    notify(signalListeners);
    process.kill(process.pid, signal);
    return;
  }
  // The application's own listeners run next and decide whether to exit. Reinstall this listener afterwards.
  process.nextTick(() => {
    if (signalListeners.size > 0 && !process.listeners(signal).includes(onSignal)) listenTo(signal);
  });
}
