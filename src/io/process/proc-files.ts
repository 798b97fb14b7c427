/**
 * Reads the state of processes from Linux's /proc and /sys. Any such read can fail, because the process has exited, it
 * belongs to another user, or the system has no such files. The functions then return an empty result.
 */
import { readFileSync, readlinkSync } from 'node:fs';

/** Offsets into the result of `statFieldsOf` (see proc(5)). */
export const STAT = {
  state: 0,
  parent: 1,
  group: 2,
  session: 3,
  flags: 6,
  threads: 17,
  started: 19,
  pendingSignals: 28,
  ignoredSignals: 30,
} as const;

/** Returns the result of `read`, or null if it throws. */
export function attempt<T>(read: () => T): T | null {
  try {
    return read();
  } catch {
    return null;
  }
}

/** Returns the contents of a file, or '' if it cannot be read. */
export function textOf(path: string, encoding: BufferEncoding = 'utf8'): string {
  return attempt(() => readFileSync(path, encoding)) ?? '';
}

export function linkOf(path: string): string | null {
  return attempt(() => readlinkSync(path));
}

/** Returns the fields that follow the command name in /proc/PID/stat, or null if the file cannot be read. */
export function statFieldsOf(pid: number): string[] | null {
  const stat = textOf(`/proc/${pid}/stat`);
  // The command name is in parentheses and may itself contain spaces and parentheses.
  return stat === '' ? null : stat.slice(stat.lastIndexOf(')') + 2).split(' ');
}

/** Returns the raw bytes of this process's arguments or environment variables. */
export function processStrings(file: 'cmdline' | 'environ'): Buffer[] {
  const entries = textOf(`/proc/self/${file}`, 'latin1').split('\0').slice(0, -1);
  return entries.map((entry) => Buffer.from(entry, 'latin1'));
}

/** Returns true if a process has this ID, even if it is a zombie or belongs to another user. Works without /proc. */
export function processExists(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (cause) {
    return (cause as NodeJS.ErrnoException).code !== 'ESRCH';
  }
}
