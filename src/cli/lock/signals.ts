/**
 * Catches the signals that `keyval lock` receives. While keyval waits for the lock, a signal ends the wait. Afterwards
 * it is forwarded to the job. Ctrl-Z stops the job before keyval, because a stopped keyval cannot renew the lock.
 */

import { systemClock, systemTimers } from '../../io/process/clock.ts';
import { hasControllingTerminal } from '../../io/process/terminal.ts';
import { turnEnd } from '../../waiting.ts';
import { signalExitCode } from '../shared/failure.ts';
import { signalsToHandle } from '../shared/parent-process.ts';

/** The signals that ask a job to exit. They start the --kill-after timer. */
export const TERMINATING: readonly NodeJS.Signals[] = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'];
export const FORWARDED: readonly NodeJS.Signals[] = [...TERMINATING, 'SIGUSR1', 'SIGUSR2', 'SIGWINCH'];

/**
 * keyval misses a SIGCONT that arrives between its last poll for signals and its SIGSTOP. It therefore polls again if
 * that interval has exceeded this time, for example because the process was preempted.
 */
const POLL_AGE_MS_MAX = 0.2;
const POLLS_MAX = 100;

export interface Recipient {
  forward(signal: NodeJS.Signals): void;
  /** Called on SIGTSTP. keyval stops itself when the promise resolves. */
  suspend(): Promise<void>;
  /** Called when keyval continues. */
  resume(): void;
}

export class Catcher {
  /** The first signal that arrived before the job started, or null if there was none. */
  interruption: NodeJS.Signals | null = null;
  readonly #waiting: AbortController = new AbortController();
  #recipient: Recipient | null = null;
  readonly #stopProcess: () => void;
  /** True if the last of the signals SIGTSTP and SIGCONT was SIGTSTP. */
  #isStopRequested = false;
  #isStopping = false;
  /** True if the job may have started or continued since it was last suspended. */
  #mayJobRun = false;
  #hasReceivedSigint = false;

  /** `stopProcess` stops keyval, and returns when keyval continues. */
  constructor(stopProcess: () => void) {
    this.#stopProcess = stopProcess;
  }

  /** Aborts when a signal arrives before `forwardTo` is called. */
  get stopWaiting(): AbortSignal {
    return this.#waiting.signal;
  }

  forwardTo(recipient: Recipient): void {
    this.#recipient = recipient;
    this.#mayJobRun = true;
    if (this.interruption !== null) recipient.forward(this.interruption);
  }

  onSignal(signal: NodeJS.Signals): void {
    if (signal === 'SIGINT') this.#hasReceivedSigint = true;
    if (this.#recipient !== null) return this.#recipient.forward(signal);
    if (signal === 'SIGWINCH') return; // SIGWINCH is not fatal, so it does not end the wait either.
    this.interruption ??= signal;
    this.#waiting.abort(signal);
  }

  /**
   * Returns `exitCode`. If Ctrl-C ended the job or the wait, also arranges for keyval to die from SIGINT instead of
   * exiting with 130. A shell reports both as 130, but bash aborts a script or a loop only in the first case.
   */
  exitWith(exitCode: number): number {
    if (this.#hasReceivedSigint && exitCode === signalExitCode('SIGINT') && hasControllingTerminal()) {
      process.once('exit', () => process.removeAllListeners('SIGINT').kill(process.pid, 'SIGINT'));
    }
    return exitCode;
  }

  /**
   * Stops the job and then keyval, unless SIGCONT arrives first. Only one call at a time does this, because a second
   * one would stop keyval again after it has been continued.
   */
  async onStop(): Promise<void> {
    this.#isStopRequested = true;
    this.#mayJobRun = true;
    if (this.#isStopping) return;
    this.#isStopping = true;
    let polls = 0;
    while (this.#isStopRequested) {
      if (this.#mayJobRun) {
        this.#mayJobRun = false;
        await this.#recipient?.suspend();
      }
      // The handlers of signals that have arrived meanwhile run in the next event-loop turn.
      await turnEnd(systemTimers);
      const polledAtMs = systemClock.monotonicMs();
      await turnEnd(systemTimers);
      polls += 1;
      const isFresh = systemClock.monotonicMs() - polledAtMs < POLL_AGE_MS_MAX || polls >= POLLS_MAX;
      if (isFresh && !this.#mayJobRun) break;
    }
    this.#isStopping = false;
    if (this.#isStopRequested) this.#stopProcess();
    else this.#recipient?.resume();
  }

  onContinue(): void {
    this.#isStopRequested = false;
    if (!this.#isStopping) this.#recipient?.resume();
  }
}

/** Installs the handlers. The signals then no longer end the process, and SIGUSR1 no longer starts the debugger. */
export function catchSignals(): Catcher {
  const catcher = new Catcher(() => process.kill(process.pid, 'SIGSTOP'));
  for (const signal of signalsToHandle(FORWARDED)) process.on(signal, () => catcher.onSignal(signal));
  process.on('SIGTSTP', () => {
    // Before a process first signals itself, Node.js runs its exit hooks, which write the compile cache. SIGURG has no
    // effect, and moves that delay out of the interval in which a SIGCONT would be missed.
    process.kill(process.pid, 'SIGURG');
    void catcher.onStop();
  });
  process.on('SIGCONT', () => catcher.onContinue());
  return catcher;
}
