/**
 * Manages the client processes of the lock and recipes scenarios: starts, kills and pauses them, and restarts them
 * under a new name.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { on, once } from 'node:events';
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { clockFrom } from '../../loadgen/clock.ts';
import { pauseProcess } from '../pause.ts';
import type { ProgramAnswer, ProgramRequest, ProgramTask } from './client-process.ts';

const presentEntry: string = fileURLToPath(new URL('program.ts', import.meta.url));
const CONNECT_MS_MAX = 30_000;
const TAIL_LINES = 8;
/** The lease durations, assigned round-robin to the client processes so that sessions expire at different times. */
const LEASES_MS = [1000, 1500, 2000] as const;

/** The settings that all client processes share. */
export interface ProgramsOptions
  extends Pick<ProgramTask, 'endpoints' | 'loops' | 'hotKeys' | 'seed' | 'originNs' | 'login'> {
  /** The loopback addresses from which the client processes connect, one for each process. */
  readonly hosts: readonly string[];
  /** The script to run for each client process, by index. The default is `program.ts` of this checkout. */
  readonly entries?: readonly string[];
  /** The folder for the operation histories (journals) and the logs of the client processes. */
  readonly folder: string;
}

export class Program {
  readonly host: string;
  readonly leaseMs: number;
  /** The paths of the journals (operation logs), one for each time that this client program was started. */
  readonly journals: string[] = [];
  /** Describes the processes that exited unexpectedly. */
  readonly complaints: string[] = [];
  readonly #options: ProgramsOptions;
  readonly #index: number;
  #lives = 0;
  #child: ChildProcess | null = null;
  #isToEnd = false;
  #isOver = false;

  constructor(index: number, options: ProgramsOptions) {
    this.#index = index;
    this.#options = options;
    this.host = options.hosts[index] as string;
    this.leaseMs = LEASES_MS[index % LEASES_MS.length] as number;
  }

  /** The name of this client's current process. For example, `p2.5` is client 2 after its fifth start. */
  get name(): string {
    return `p${this.#index + 1}.${this.#lives}`;
  }

  /** Starts a new process for this client, and returns whether it connected to the cluster in time. */
  async start(): Promise<boolean> {
    if (this.#isOver) return false;
    const { hosts, entries, folder, ...shared } = this.#options;
    const life = this.#lives * hosts.length + this.#index;
    this.#lives += 1;
    const journal = join(folder, `${this.name}.ndjson`);
    this.journals.push(journal);
    const task: ProgramTask = { ...shared, host: this.host, name: this.name, life, leaseMs: this.leaseMs, journal };
    const logFile = join(folder, `${this.name}.log`);
    const log = openSync(logFile, 'w');
    const entry = entries?.[this.#index] ?? presentEntry;
    const args = [entry, JSON.stringify(task)];
    const child = spawn(process.execPath, args, { stdio: ['ignore', log, log, 'ipc'], detached: true });
    closeSync(log);
    this.#child = child;
    this.#isToEnd = false;
    const { name } = this;
    child.once('exit', (code, signal) => {
      if (this.#isToEnd && (code === 0 || signal === 'SIGKILL')) return;
      const tail = readFileSync(logFile, 'utf8').trimEnd().split('\n').slice(-TAIL_LINES).join('\n');
      this.complaints.push(`program ${name} ended with ${signal ?? code}: ${tail}`);
    });
    return this.#untilMessage('connected', CONNECT_MS_MAX);
  }

  /** Waits for a message from the process. Returns false if the process exits or `waitMs` passes first. */
  async #untilMessage(answer: ProgramAnswer, waitMs: number): Promise<boolean> {
    const options = { close: ['close'], signal: AbortSignal.timeout(waitMs) };
    try {
      for await (const [message] of on(this.#child as ChildProcess, 'message', options)) {
        if (message === answer) return true;
      }
    } catch (error) {
      if ((error as Error).name !== 'AbortError') throw error;
    }
    return false;
  }

  /** Waits for at most `waitMs` until the process is granted a lock. */
  async untilHolding(waitMs: number): Promise<void> {
    const holding = this.#untilMessage('holding', waitMs);
    this.#tell('tell');
    await holding;
  }

  #tell(request: ProgramRequest): void {
    if (this.#child?.connected) this.#child.send(request, () => undefined);
  }

  /** Sends SIGKILL, and resolves when the process has exited. */
  async kill(): Promise<void> {
    const child = this.#child as ChildProcess;
    this.#isToEnd = true;
    if (child.exitCode !== null || child.signalCode !== null) return;
    const gone = once(child, 'exit');
    child.kill('SIGKILL');
    await gone;
  }

  pause(ms: number): Promise<{ readonly awake: Promise<void> }> {
    return pauseProcess((this.#child as ChildProcess).pid as number, ms);
  }

  /** Kills the process and prevents further restarts. */
  async finish(): Promise<void> {
    this.#isOver = true;
    if (this.#child !== null) await this.kill();
  }

  /** Asks the process to finish, and returns whether it did so within `waitMs`. Otherwise it kills the process. */
  async end(waitMs: number): Promise<boolean> {
    this.#isToEnd = true;
    const ended = this.#untilMessage('ended', waitMs);
    this.#tell('end');
    const result = await ended;
    if (!result) await this.kill();
    return result;
  }
}

export class Programs implements AsyncDisposable {
  readonly all: readonly Program[];
  /** The clock for the timestamps in the operation histories that the client processes write. */
  readonly nowNs: () => number;

  /** Resolves when all processes are connected. @throws Error if one of them does not connect */
  static async start(options: ProgramsOptions): Promise<Programs> {
    await mkdir(options.folder, { recursive: true });
    await using started = new AsyncDisposableStack();
    const programs = started.use(new Programs(options));
    const connected = await Promise.all(programs.all.map((program) => program.start()));
    const missing = programs.all[connected.indexOf(false)];
    if (missing !== undefined) throw new Error(`${missing.name} is not connected: ${missing.complaints.join('; ')}`);
    started.move();
    return programs;
  }

  private constructor(options: ProgramsOptions) {
    this.all = options.hosts.map((_, index) => new Program(index, options));
    this.nowNs = clockFrom(BigInt(options.originNs));
  }

  /** Asks all processes to finish, and returns a message for each one that crashed or hung. */
  async end(waitMs: number): Promise<string[]> {
    const ended = await Promise.all(this.all.map((program) => program.end(waitMs)));
    const stuck = this.all.filter((_, index) => !ended[index]);
    return [
      ...this.all.flatMap(({ complaints }) => complaints),
      ...stuck.map(({ name }) => `program ${name} did not end in ${waitMs / 1000} s`),
    ];
  }

  /**
   * The paths of the client processes' operation histories. A process that was killed before it created its file is
   * omitted.
   */
  get journals(): string[] {
    return this.all.flatMap(({ journals }) => journals).filter((path) => existsSync(path));
  }

  /** Kills all processes. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.all.map((program) => program.finish()));
  }
}
