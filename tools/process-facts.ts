/** Reads the memory usage and CPU time of a process from /proc on Linux. */
import { readFileSync, writeFileSync } from 'node:fs';

/** Of the system's clock in which /proc counts CPU time: 100 a second on every Linux there is. */
const TICK_MS = 10;

export interface ProcessFacts {
  readonly residentBytes: number;
  readonly peakBytes: number;
  readonly cpuMs: number;
}

/** Returns zeros if the process has exited or the system has no /proc. */
export function factsOf(pid: number): ProcessFacts {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8');
    const bytes = (field: string): number => Number(new RegExp(`${field}:\\s+(\\d+)`).exec(status)?.[1] ?? 0) * 1024;
    // After the process name in parentheses, fields 11 and 12 are the user and system time.
    const fields = readFileSync(`/proc/${pid}/stat`, 'utf8')
      .replace(/^.*\) /s, '')
      .split(' ');
    const cpuMs = (Number(fields[11]) + Number(fields[12])) * TICK_MS;
    return { residentBytes: bytes('VmRSS'), peakBytes: bytes('VmHWM'), cpuMs };
  } catch {
    return { residentBytes: 0, peakBytes: 0, cpuMs: 0 };
  }
}

/** Resets the process's `peakBytes`. If the system does not allow that, the peak still covers its entire lifetime. */
export function forgetPeak(pid: number): void {
  try {
    writeFileSync(`/proc/${pid}/clear_refs`, '5');
  } catch {}
}
