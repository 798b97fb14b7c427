/**
 * Tells who asks that the program ends, while there is still time to say a last word: what is written to a socket then, the
 * system sends after the end. One listener serves all; none keeps the program alive.
 *
 * Signals are another matter. A program that listens to none is ended by the system, without another line of its own. A program that
 * listens keeps it from that, so the listener here sets to work only for those who ask for it, and leaves things as they were: it
 * steps aside before any other listener can count it, and where there is none the program ends by the same signal.
 */
import type { ProgramEnd } from '../../base/ports.ts';

const SIGNALS: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGINT', 'SIGHUP'];

/** The system passes over signals that the first process of a container does not listen to: they end nothing there. */
const FIRST_PID = 1;

const listeners: Set<() => void> = new Set();
const toldOfSignals: Set<() => void> = new Set();

export const programEnd: ProgramEnd = {
  listen(ends, bySignal) {
    if (listeners.size === 0) process.on('exit', tellAll);
    listeners.add(ends);
    if (bySignal && process.pid !== FIRST_PID) {
      if (toldOfSignals.size === 0) for (const signal of SIGNALS) listenTo(signal);
      toldOfSignals.add(ends);
    }
    return () => {
      if (listeners.delete(ends) && listeners.size === 0) process.off('exit', tellAll);
      if (toldOfSignals.delete(ends) && toldOfSignals.size === 0)
        for (const signal of SIGNALS) process.off(signal, signalled);
    };
  },
};

function tellAll(): void {
  tell(listeners);
}

/** Whatever goes wrong here is no reason for the program to end in another way. */
function tell(all: ReadonlySet<() => void>): void {
  for (const ends of all) {
    try {
      ends();
    } catch {
      // A lease ends what was to be ended.
    }
  }
}

/** Before all who listen already. */
function listenTo(signal: NodeJS.Signals): void {
  process.prependListener(signal, signalled);
}

function signalled(signal: NodeJS.Signals): void {
  process.off(signal, signalled);
  if (process.listenerCount(signal) === 0) {
    tell(toldOfSignals);
    process.kill(process.pid, signal);
    return;
  }
  // What becomes of the program is up to the others. They are told after this.
  process.nextTick(() => {
    if (toldOfSignals.size > 0 && !process.listeners(signal).includes(signalled)) listenTo(signal);
  });
}
