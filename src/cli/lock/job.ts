/**
 * The job that runs under a lock: the command and every process that it starts.
 *
 * If keyval has a controlling terminal, the job stays in keyval's process group, so that it can use the terminal.
 * Otherwise it gets a session of its own. In both cases each signal reaches each process once.
 */
import type { ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { constants } from 'node:os';
import type { Readable } from 'node:stream';
import type { TimerHandle } from '../../base/ports.ts';
import { systemClock, systemTimers } from '../../io/process/clock.ts';
import { descriptorsOf, findProcess, type ProcessInfo } from '../../io/process/process-table.ts';
import { hasControllingTerminal } from '../../io/process/terminal.ts';
import { delay } from '../../waiting.ts';
import { signalExitCode } from '../shared/failure.ts';
import { Guard } from './guard.ts';
import { describeProcesses, JOB_VARIABLE, type JobIdentity, JobProcesses, signalEach } from './job-processes.ts';
import { cannotRun, type Launched, launch, SIGNAL_MAX } from './launch.ts';
import { noteInBackground } from './notes.ts';
import { TERMINATING } from './signals.ts';

/** The bounds of the interval between checks for remaining processes. The interval doubles after each check. */
const POLL_MS_MIN = 5;
const POLL_MS_MAX = 200;
/** After this time keyval prints which processes it is waiting for. */
const EXPLAIN_AFTER_MS = 5000;
/** How long programs get to restore the terminal after Ctrl-Z before they are stopped with SIGSTOP. */
const SUSPEND_GRACE_MS = 100;
const SIGNAL_EXIT_BASE = 128;

export interface JobOptions {
  /** Added to the command's environment. */
  readonly variables: Readonly<Record<string, string>>;
  /** Becomes part of the job's ID, by which a nested `keyval lock` recognizes the grant (nesting.ts). */
  readonly tag: string;
  /** The time from a terminating signal to SIGKILL. Without it the job may take as long as it needs. */
  readonly killAfterMs: number | undefined;
}

interface Setting extends Pick<JobOptions, 'killAfterMs'> {
  readonly id: string;
  readonly detached: boolean;
  readonly guard: Guard;
}

export class Job {
  /**
   * Resolves with the command's exit code, or 128 + n if signal n killed it. After a signal or `end()` it only resolves
   * when every process of the job has exited.
   */
  readonly ended: Promise<number>;
  readonly #child: ChildProcess;
  readonly #guard: Guard;
  readonly #processes: JobProcesses;
  /** The process group that the job shares with keyval, or null if the job has its own session. */
  readonly #sharedGroup: number | null;
  readonly #killAfterMs: number | undefined;
  /** For each process that existed when a signal arrived: whether it ignored all of those signals. */
  readonly #ignoredEverySignal: Map<number, boolean> = new Map();
  /** Signals are forwarded one at a time, in the order of their arrival. */
  #forwarding: Promise<void>;
  /** Set by `end()`. Resolves with the processes that could not be ended. */
  #terminated: Promise<ProcessInfo[]> | null = null;
  #killTimer: TimerHandle | null = null;
  #wasSignalled = false;
  #wasOverdue = false;
  #isMarkerOpen = true;
  #isSuspended = false;

  /**
   * Starts the command together with its guard process.
   * @throws Failure with exit code 127 or 126 if the command cannot be started.
   */
  static async start(command: readonly string[], { variables, tag, killAfterMs }: JobOptions): Promise<Job> {
    const id = `${randomUUID()}-${tag}`;
    const detached = process.platform !== 'win32' && !hasControllingTerminal();
    const guard = new Guard({ id }, detached);
    try {
      const jobs = `${process.env[JOB_VARIABLE] ?? ''} ${id}`.trim();
      const launched = launch(command, { ...variables, [JOB_VARIABLE]: jobs }, detached);
      if (launched.child.pid === undefined) throw (await once(launched.child, 'error'))[0];
      return new Job(launched, { id, detached, guard, killAfterMs });
    } catch (error) {
      await guard.dismiss();
      throw (error as NodeJS.ErrnoException).syscall === undefined ? error : cannotRun(command[0] ?? '', error);
    }
  }

  private constructor({ child, markerFd, announcesStart }: Launched, { id, detached, guard, killAfterMs }: Setting) {
    const pid = child.pid as number;
    const marker = descriptorsOf(pid).get(markerFd);
    const self = findProcess(process.pid);
    // A very short command may have exited already. Then use keyval's start time as the lower bound for its
    // descendants.
    const started = (findProcess(pid) ?? self)?.started ?? 0;
    const root = { pid, started, leadsSession: detached };
    const identity: JobIdentity = { id, root, ...(marker?.startsWith('socket:') ? { marker } : {}) };
    guard.watch(identity);
    this.#child = child;
    this.#guard = guard;
    this.#processes = new JobProcesses(identity);
    this.#sharedGroup = detached ? null : (self?.group ?? null);
    this.#killAfterMs = killAfterMs;
    const running = this.#watchMarker(child.stdio[markerFd] as Readable);
    // The command has missed any signal that was sent to the process group before it started.
    this.#forwarding = (announcesStart ? running : Promise.resolve()).then(() => guard.forgetSignals());
    this.ended = this.#run();
  }

  /** Resolves when the command has announced its start, or when no process holds the marker socket any more. */
  #watchMarker(socket: Readable): Promise<void> {
    return new Promise((resolve) => {
      socket.on('error', () => undefined).on('data', () => resolve());
      socket.on('close', () => {
        this.#isMarkerOpen = false;
        resolve();
      });
    });
  }

  async #run(): Promise<number> {
    const [code, signal] = (await once(this.#child, 'exit')) as [number | null, NodeJS.Signals | null];
    const exitCode = signal === null ? (code ?? 0) : signalExitCode(signal);
    // After Ctrl-C the command can exit before keyval has handled its own copy of the signal.
    await delay(systemTimers, 0);
    const wasKilled = exitCode > SIGNAL_EXIT_BASE && exitCode <= SIGNAL_EXIT_BASE + SIGNAL_MAX;
    if (wasKilled || this.#wasSignalled) await this.#waitForRemainingProcesses();
    const survivors = (await this.#terminated) ?? [];
    if (survivors.length > 0)
      noteInBackground(`the lock is lost, and ${describeProcesses(survivors)} of the job could not be ended`);
    this.#killTimer?.cancel();
    await this.#guard.dismiss();
    return this.#wasOverdue && exitCode === 0 ? signalExitCode('SIGKILL') : exitCode;
  }

  /** Resolves when the processes that outlived the command have exited, or when the lock is lost. */
  async #waitForRemainingProcesses(): Promise<void> {
    await this.#forwarding;
    if (this.#terminated !== null) return;
    if (this.#wasSignalled) signalEach(this.#unawareProcesses(), 'SIGTERM');
    else this.#processes.signalAll('SIGTERM');
    this.#startKillTimer();
    const explanation = systemTimers.after(EXPLAIN_AFTER_MS, () => {
      const remaining = this.#processes.list();
      const what = remaining.length > 0 ? describeProcesses(remaining) : 'a process that this user cannot see';
      const advice = this.#killAfterMs === undefined ? '; --kill-after limits this wait' : '';
      noteInBackground(
        `the command has exited, but the lock is held until the rest of the job has ended: ${what}${advice}`,
      );
    });
    let pollMs = POLL_MS_MIN;
    while (this.#terminated === null && (this.#isMarkerOpen || !this.#processes.isGone())) {
      await delay(systemTimers, pollMs);
      pollMs = Math.min(2 * pollMs, POLL_MS_MAX);
    }
    explanation.cancel();
  }

  /**
   * Returns the processes that the forwarded signals have not asked to exit: those that ignored them (a script's
   * background commands ignore SIGINT) and their children.
   */
  #unawareProcesses(): ProcessInfo[] {
    const unaware = new Map<number, ProcessInfo>();
    for (const info of this.#processes.list()) {
      const isUnaware = this.#ignoredEverySignal.get(info.pid) ?? unaware.has(info.parent);
      if (isUnaware) unaware.set(info.pid, info);
    }
    return [...unaware.values()];
  }

  /** Forwards a signal to the processes of the job that have not received it from its sender. */
  forward(signal: NodeJS.Signals): void {
    if (signal !== 'SIGWINCH') this.#wasSignalled = true;
    if (TERMINATING.includes(signal)) this.#startKillTimer();
    void this.#enqueue(signal);
  }

  #enqueue(signal: NodeJS.Signals): Promise<void> {
    this.#forwarding = this.#forwarding.then(async () => {
      const wasBroadcast = await this.#guard.hasReceived(signal);
      const processes = this.#processes.list();
      if (signal !== 'SIGWINCH' && signal !== 'SIGTSTP') this.#noteWhichIgnore(processes, signal);
      if (!wasBroadcast) this.#processes.signalAll(signal);
      else if (this.#sharedGroup !== null) {
        const otherGroups = processes.filter(({ group }) => group !== this.#sharedGroup);
        signalEach(otherGroups, signal);
      }
      // A stopped process cannot handle the signal until it continues.
      const stopped = processes.filter(({ isStopped }) => isStopped);
      if (TERMINATING.includes(signal)) signalEach(stopped, 'SIGCONT');
    });
    return this.#forwarding;
  }

  #noteWhichIgnore(processes: readonly ProcessInfo[], signal: NodeJS.Signals): void {
    const bit = 1 << (constants.signals[signal] - 1);
    for (const { pid, ignoredSignals } of processes) {
      this.#ignoredEverySignal.set(pid, (ignoredSignals & bit) !== 0 && this.#ignoredEverySignal.get(pid) !== false);
    }
  }

  #startKillTimer(): void {
    if (this.#killAfterMs === undefined) return;
    this.#killTimer ??= systemTimers.after(this.#killAfterMs, () => {
      const remaining = this.#processes.list();
      if (remaining.length === 0) return;
      this.#wasOverdue = true;
      noteInBackground(`the job did not end within --kill-after; sending SIGKILL to ${describeProcesses(remaining)}`);
      void this.#processes.kill();
    });
  }

  /**
   * Suspends the whole job, including processes that ignore SIGTSTP, because a suspended keyval cannot renew the lock.
   */
  async suspend(): Promise<void> {
    if (this.#sharedGroup !== null) {
      await this.#enqueue('SIGTSTP');
      const untilMs = systemClock.monotonicMs() + SUSPEND_GRACE_MS;
      const isRunning = (): boolean => this.#processes.list().some(({ isStopped }) => !isStopped);
      while (systemClock.monotonicMs() < untilMs && isRunning()) await delay(systemTimers, POLL_MS_MIN);
    }
    // The second round stops the processes that were forked during the first.
    this.#processes.signalAll('SIGSTOP');
    this.#processes.signalAll('SIGSTOP');
    this.#isSuspended = true;
  }

  resume(): void {
    if (this.#isSuspended) this.#processes.signalAll('SIGCONT');
    this.#isSuspended = false;
  }

  /** Ends the whole job because the lock is lost: SIGTERM immediately, and SIGKILL after half a second. */
  end(): void {
    this.#terminated ??= this.#processes.terminate();
  }
}
