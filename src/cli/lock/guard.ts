/**
 * The guard is an idle shell that runs alongside the job (the command of `keyval lock` and its descendants). It has two
 * tasks.
 *
 * First, it terminates the job if keyval dies, for example from SIGKILL: when its standard input closes, it runs
 * end-job.ts.
 *
 * Second, it reports the signals that it receives. A signal that reached both keyval and the guard was broadcast (by
 * Ctrl-C, `kill -- -PGID` or systemd), so the job already has it and keyval must not forward it. Node.js does not
 * report the sender of a signal, so there is no direct way to detect this.
 */

import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { extname } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { systemClock, systemTimers } from '../../io/process/clock.ts';
import { withTimeout } from '../../waiting.ts';
import type { JobIdentity } from './job-processes.ts';
import { SHELL } from './launch.ts';
import { FORWARDED } from './signals.ts';

const END_JOB = fileURLToPath(new URL(`./end-job${extname(import.meta.url)}`, import.meta.url));

/** A guard that does not reply within this time is treated as if it had not received the signal. */
const REPLY_MS = 500;
/** How long the guard's report of a signal stays valid. An older report is for a signal that keyval did not receive. */
const REPORT_VALID_MS = 1000;

const REPORTED = [...FORWARDED, 'SIGTSTP'].map((signal) => signal.slice('SIG'.length));

/**
 * The guard's shell script. It takes its parameters from the environment, so that `pkill -f keyval` does not match it.
 */
const SCRIPT = `
trap '' PIPE TTIN TTOU
for name in ${REPORTED.join(' ')}; do trap "interrupted=1; echo SIG$name 2>/dev/null" $name; done
while :; do
  interrupted=
  if read -r line; then
    case $line in
      ping) echo pong 2>/dev/null ;;
      dismiss) exit ;;
      *) GUARD_JOB=$line ;;
    esac
  elif [ -z "$interrupted" ]; then
    trap '' ${REPORTED.join(' ')}
    exec "$GUARD_RUNTIME" "$GUARD_PROGRAM" "$GUARD_JOB"
  fi
done`;

export class Guard {
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #closed: Promise<void>;
  /** When each signal was last reported. */
  readonly #reports: Map<string, number> = new Map();
  /** One callback per unanswered ping, oldest first. */
  readonly #pings: (() => void)[] = [];
  #isRunning = true;

  /**
   * Starts the guard, in a new session if `detached` is true. Without a shell there is no guard and nothing is
   * reported.
   */
  constructor(identity: JobIdentity, detached: boolean) {
    const parameters = { GUARD_RUNTIME: process.execPath, GUARD_PROGRAM: END_JOB, GUARD_JOB: JSON.stringify(identity) };
    const env = { ...process.env, ...parameters };
    this.#child = spawn(SHELL, ['-c', SCRIPT], { stdio: ['pipe', 'pipe', 'inherit'], detached, env });
    this.#child.stdin.on('error', () => undefined);
    createInterface({ input: this.#child.stdout }).on('line', (line) => {
      if (line === 'pong') this.#pings.shift()?.();
      else this.#reports.set(line, systemClock.monotonicMs());
    });
    this.#closed = new Promise<void>((resolve) => {
      this.#child.on('error', () => resolve()).on('exit', () => resolve());
    }).then(() => {
      this.#isRunning = false;
    });
  }

  /** Updates the description of the job that the guard ends if keyval dies. */
  watch(identity: JobIdentity): void {
    this.#child.stdin.write(`${JSON.stringify(identity)}\n`);
  }

  /** Resolves with true if the guard has also just received `signal`. Each report is used once. */
  async hasReceived(signal: NodeJS.Signals): Promise<boolean> {
    const oldestMs = systemClock.monotonicMs() - REPORT_VALID_MS;
    await this.#ping();
    const reportedMs = this.#reports.get(signal);
    this.#reports.delete(signal);
    return reportedMs !== undefined && reportedMs >= oldestMs;
  }

  /** Discards the signals that the guard has received so far. */
  async forgetSignals(): Promise<void> {
    await this.#ping();
    this.#reports.clear();
  }

  /** Resolves when the guard has replied. It has then reported every signal that it received before the ping. */
  #ping(): Promise<void> {
    if (!this.#isRunning) return Promise.resolve();
    const replied = new Promise<void>((resolve) => this.#pings.push(resolve));
    this.#child.stdin.write('ping\n');
    return this.#waitFor(replied);
  }

  /** Lets the guard exit without touching the job. */
  dismiss(): Promise<void> {
    this.#child.stdin.end('dismiss\n');
    return this.#waitFor(this.#closed);
  }

  async #waitFor(event: Promise<void>): Promise<void> {
    await withTimeout(Promise.race([event, this.#closed]), { timers: systemTimers, ms: REPLY_MS });
  }
}
