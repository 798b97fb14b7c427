/**
 * Finds and signals the processes of a job, that is, the command of `keyval lock` and everything that it starts.
 *
 * A process group is not enough. In a terminal the job must stay in keyval's group, because Node.js can only create a
 * group together with a session, which would detach the job from the terminal. Programs such as `timeout` and `setsid`
 * also leave the group. A process therefore belongs to the job if any of these is true:
 *
 * - It descends from a process of the job.
 * - It is in the job's own session.
 * - Its environment contains the job's ID (Linux only).
 * - It holds the marker socket that the command inherited (Linux only).
 */

import { counted } from '../../base/counted.ts';
import { systemClock, systemTimers } from '../../io/process/clock.ts';
import { descriptorsOf, environmentOf, listProcesses, type ProcessInfo } from '../../io/process/process-table.ts';
import { delay } from '../../waiting.ts';

/**
 * The environment variable that lists the IDs of the jobs a process belongs to, separated by spaces. Each nested
 * `keyval lock` adds one.
 */
export const JOB_VARIABLE = 'KEYVAL_LOCK_JOB';

/** The delay between SIGTERM and SIGKILL when the lock is lost, chosen so that the job is gone within one second. */
const GRACE_MS = 500;
/**
 * How long to wait for processes that survive SIGKILL, because they are blocked in the kernel or cannot be signalled.
 */
const GIVE_UP_MS = 3000;
const POLL_MS = 10;

/** Identifies the processes started by `keyval lock`. It is passed to the cleanup process (end-job.ts) as JSON. */
export interface JobIdentity {
  readonly id: string;
  /** The process that keyval started. Absent until it runs. */
  readonly root?: { readonly pid: number; readonly started: number; readonly leadsSession: boolean };
  /** The /proc link target, such as `socket:[4711]`, of the socket that the job's processes inherit as a marker. */
  readonly marker?: string;
}

export class JobProcesses {
  readonly #identity: JobIdentity;
  /** The start times of the known members by pid. A process stays a member after its parent has exited. */
  #members: Map<number, number>;

  constructor(identity: JobIdentity) {
    this.#identity = identity;
    this.#members = new Map(identity.root === undefined ? [] : [[identity.root.pid, identity.root.started]]);
  }

  /** Returns the live processes of the job, parents before their children. */
  list(): ProcessInfo[] {
    const { root } = this.#identity;
    const table = listProcesses();
    if (table.length === 0) return root === undefined ? [] : rootWithoutTable(root.pid);
    const all = table.filter(({ started }) => started >= (root?.started ?? 0));
    // If the root's pid has been reused, the session with that ID no longer belongs to the job.
    const isPidReused = all.some(({ pid, started }) => pid === root?.pid && started !== root.started);
    const session = root?.leadsSession && !isPidReused ? root.pid : null;
    const found = new Set(all.filter((info) => info.session === session || this.#isKnownOrMarked(info)));
    const children = Map.groupBy(all, ({ parent }) => parent);
    for (const { pid } of found) for (const child of children.get(pid) ?? []) found.add(child);
    this.#members = new Map([...found].map(({ pid, started }) => [pid, started]));
    return [...found].sort((a, b) => a.started - b.started || a.pid - b.pid);
  }

  #isKnownOrMarked({ pid, started }: ProcessInfo): boolean {
    if (this.#members.get(pid) === started) return true;
    const { id, marker } = this.#identity;
    if (environmentOf(pid).some((entry) => entry.startsWith(`${JOB_VARIABLE}=`) && entry.includes(id))) return true;
    return marker !== undefined && [...descriptorsOf(pid).values()].includes(marker);
  }

  /**
   * Sends a signal to every process of the job once. The job's own process group is signalled with one system call, so
   * that a process which is being forked cannot miss it.
   */
  signalAll(signal: NodeJS.Signals): void {
    const processes = this.list();
    const { root } = this.#identity;
    const ownGroup = root?.leadsSession && processes.some(({ group }) => group === root.pid) ? root.pid : null;
    signalEach(
      processes.filter(({ group }) => group !== ownGroup),
      signal,
    );
    if (ownGroup !== null) send(-ownGroup, signal);
  }

  /** Sends SIGTERM, and SIGKILL half a second later. Resolves with the processes that could not be ended. */
  async terminate(): Promise<ProcessInfo[]> {
    const killAtMs = systemClock.monotonicMs() + GRACE_MS;
    this.signalAll('SIGTERM');
    while (systemClock.monotonicMs() < killAtMs && !this.isGone()) await delay(systemTimers, POLL_MS);
    return this.kill();
  }

  /** Sends SIGKILL until no process is left. Resolves with the processes that could not be ended. */
  async kill(): Promise<ProcessInfo[]> {
    const giveUpAtMs = systemClock.monotonicMs() + GIVE_UP_MS;
    while (systemClock.monotonicMs() < giveUpAtMs) {
      if (this.isGone()) return [];
      this.signalAll('SIGKILL');
      await delay(systemTimers, POLL_MS);
    }
    return this.list();
  }

  /**
   * Returns true if no process of the job is left. Scans twice, because a single scan misses a process whose parent
   * forks it and exits during the scan.
   */
  isGone(): boolean {
    return this.list().length === 0 && this.list().length === 0;
  }
}

/** Signals processes in the given order. Parents come first, so that a script cannot start its next step in between. */
export function signalEach(processes: readonly ProcessInfo[], signal: NodeJS.Signals): void {
  for (const { pid } of processes) send(pid, signal);
}

/**
 * The fallback for systems that cannot list processes, such as Windows. Returns only the process that keyval started,
 * if it or its process group is still alive.
 */
function rootWithoutTable(pid: number): ProcessInfo[] {
  const root = { pid, parent: 0, group: pid, session: pid, started: 0, isStopped: false, ignoredSignals: 0 };
  return send(pid, 0) || send(-pid, 0) ? [root] : [];
}

/** Sends a signal. Returns false if the process has exited or belongs to another user. */
function send(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, signal);
  } catch {
    return false;
  }
}

/** Formats processes for a message, such as `2 processes (pid 4711, 4712)`. */
export function describeProcesses(processes: readonly ProcessInfo[]): string {
  const shownMax = 10;
  const pids = processes.slice(0, shownMax).map(({ pid }) => pid);
  const count = counted(processes.length, 'process', 'processes');
  return `${count} (pid ${pids.join(', ')}${processes.length > shownMax ? ', …' : ''})`;
}
