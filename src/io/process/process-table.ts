/** Lists the processes of this machine: from /proc on Linux, and from `ps` on other Unix systems. */
import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { attempt, linkOf, STAT, statFieldsOf, textOf } from './proc-files.ts';

export interface ProcessInfo {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  /** The session ID. `ps` does not report it portably, so outside Linux this is the process group ID. */
  readonly session: number;
  /**
   * The start time in a system-specific unit. Together with the pid it identifies a process even if pids are reused.
   */
  readonly started: number;
  readonly isStopped: boolean;
  /** Bit n - 1 is set if the process ignores signal n. Always 0 outside Linux. */
  readonly ignoredSignals: number;
}

/** Returns all live processes that this user can see, excluding zombies. Returns an empty array on Windows. */
export function listProcesses(): ProcessInfo[] {
  if (process.platform !== 'linux') return listProcessesWithPs();
  const all = entriesOf('/proc').flatMap((name) => (/^\d+$/.test(name) ? (readProcess(Number(name)) ?? []) : []));
  return isProcForeign() ? inOwnNamespace(all) : all;
}

/** True in a PID namespace that still has the /proc of an outer namespace, as after `unshare --pid --fork`. */
function isProcForeign(): boolean {
  const self = linkOf('/proc/self');
  return self !== null && self !== `${process.pid}`;
}

/** Maps each pid in this PID namespace to its pid in the outer namespace's /proc, as of the last listing. */
let outerPids: ReadonlyMap<number, number> = new Map();

/** Keeps the processes of this PID namespace and translates their IDs. An ID outside the namespace becomes 0. */
function inOwnNamespace(all: readonly ProcessInfo[]): ProcessInfo[] {
  const namespaceOf = (name: number | string): string | null => linkOf(`/proc/${name}/ns/pid`);
  const innermost = (outerPid: number, field: string): number => {
    const status = textOf(`/proc/${outerPid}/status`, 'latin1');
    return Number(new RegExp(`^${field}:.*\\s(\\d+)$`, 'm').exec(status)?.[1] ?? 0);
  };
  const own = namespaceOf('self');
  const members = all.filter(({ pid }) => namespaceOf(pid) === own);
  const inner = new Map(members.map(({ pid }) => [pid, innermost(pid, 'NSpid')]));
  outerPids = new Map([...inner].map(([outer, pid]) => [pid, outer]));
  const translated = members.map((info) => ({
    ...info,
    pid: inner.get(info.pid) ?? 0,
    parent: inner.get(info.parent) ?? 0,
    group: innermost(info.pid, 'NSpgid'),
    session: innermost(info.pid, 'NSsid'),
  }));
  return translated.filter(({ pid }) => pid !== 0);
}

function directoryOf(pid: number): string {
  if (pid === process.pid) return '/proc/self';
  if (!isProcForeign()) return `/proc/${pid}`;
  if (!outerPids.has(pid)) listProcesses();
  return `/proc/${outerPids.get(pid) ?? 0}`;
}

/** Returns one live process, or null if it has exited. */
export function findProcess(pid: number): ProcessInfo | null {
  if (process.platform === 'linux' && !isProcForeign()) return readProcess(pid);
  return listProcesses().find((info) => info.pid === pid) ?? null;
}

/** The implementation of `listProcesses` for systems without /proc. */
export function listProcessesWithPs(): ProcessInfo[] {
  const columns = ['pid', 'ppid', 'pgid', 'stat', 'lstart'].flatMap((column) => ['-o', `${column}=`]);
  const env = { ...process.env, LC_ALL: 'C' };
  const output = attempt(() => execFileSync('ps', ['-A', ...columns], { encoding: 'utf8', env, maxBuffer: 2 ** 30 }));
  return (output ?? '').split('\n').flatMap((line) => {
    const [pid, parent, group, state, ...started] = line.trim().split(/\s+/);
    if (state === undefined || state.startsWith('Z')) return [];
    return {
      pid: Number(pid),
      parent: Number(parent),
      group: Number(group),
      session: Number(group),
      started: Date.parse(started.join(' ')),
      isStopped: state.startsWith('T'),
      ignoredSignals: 0,
    };
  });
}

function readProcess(pid: number): ProcessInfo | null {
  const fields = statFieldsOf(pid);
  if (fields === null) return null;
  const state = fields[STAT.state];
  // A process whose main thread has exited appears as a zombie while its other threads still run.
  if (state === 'X' || (state === 'Z' && Number(fields[STAT.threads]) <= 1)) return null;
  return {
    pid,
    parent: Number(fields[STAT.parent]),
    group: Number(fields[STAT.group]),
    session: Number(fields[STAT.session]),
    started: Number(fields[STAT.started]),
    isStopped: state === 'T' || state === 't',
    ignoredSignals: Number(fields[STAT.ignoredSignals]),
  };
}

/**
 * Returns the `NAME=value` entries that a process was started with, decoded as latin1. Empty if they are unreadable.
 */
export function environmentOf(pid: number): string[] {
  const text = textOf(`${directoryOf(pid)}/environ`, 'latin1');
  return text.split('\0').filter((entry) => entry !== '');
}

/** Maps each open descriptor of a process to its target, such as a path or `pipe:[4711]`. Empty if unreadable. */
export function descriptorsOf(pid: number): Map<number, string> {
  const targets = new Map<number, string>();
  const directory = `${directoryOf(pid)}/fd`;
  for (const name of entriesOf(directory)) {
    const target = linkOf(`${directory}/${name}`);
    if (target !== null) targets.set(Number(name), target);
  }
  return targets;
}

function entriesOf(directory: string): string[] {
  return attempt(() => readdirSync(directory)) ?? [];
}
