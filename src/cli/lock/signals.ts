/**
 * Catches the signals that `keyval lock` receives. While keyval waits for the lock, a signal ends the wait. Afterwards
 * it is forwarded to the job. Ctrl-Z stops the job before keyval, because a stopped keyval cannot renew the lock.
 */
import { systemTimers } from '../../io/process/clock.ts';
import { hasControllingTerminal } from '../../io/process/terminal.ts';
import { signalsToHandle } from '../shared/parent-process.ts';
import { signalExitCode } from '../shared/signal-exit-code.ts';

/** The signals that ask a job to exit. They start the --kill-after timer. */
export const TERMINATING: readonly NodeJS.Signals[] = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'];
export const FORWARDED: readonly NodeJS.Signals[] = [...TERMINATING, 'SIGUSR1', 'SIGUSR2', 'SIGWINCH'];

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
  #isStopRequested = false;
  #hasReceivedSigint = false;

  /** Aborts when a signal arrives before `forwardTo` is called. */
  get stopWaiting(): AbortSignal {
    return this.#waiting.signal;
  }

  forwardTo(recipient: Recipient): void {
    this.#recipient = recipient;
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

  async onStop(): Promise<void> {
    if (this.#isStopRequested) return;
    this.#isStopRequested = true;
    await this.#recipient?.suspend();
    // SIGCONT may have arrived while the job was being stopped. Its handler runs in the next event-loop turn.
    await new Promise<void>((resolve) => systemTimers.atTurnEnd(() => systemTimers.atTurnEnd(resolve)));
    if (this.#isStopRequested) process.kill(process.pid, 'SIGSTOP');
    else this.#recipient?.resume();
  }

  onContinue(): void {
    this.#isStopRequested = false;
    this.#recipient?.resume();
  }
}

/** Installs the handlers. The signals then no longer end the process, and SIGUSR1 no longer starts the debugger. */
export function catchSignals(): Catcher {
  const catcher = new Catcher();
  for (const signal of signalsToHandle(FORWARDED)) process.on(signal, () => catcher.onSignal(signal));
  process.on('SIGTSTP', () => void catcher.onStop());
  process.on('SIGCONT', () => catcher.onContinue());
  return catcher;
}
