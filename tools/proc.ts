/** Reads the CPU time of the machine, and the CPU time and memory usage of its processes, from /proc on Linux. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from './until.ts';

/** /proc counts CPU time in ticks of USER_HZ, which is 100 on every Linux platform that Node.js supports. */
const TICK_MS = 10;

interface MachineTime {
  /** The CPU time spent on processes and interrupts. */
  readonly busyMs: number;
  /** The time in which this virtual machine had work to do, but its hypervisor ran something else. */
  readonly stolenMs: number;
}

/** Returns the CPU time of all cores since boot, or zeros on a system without /proc. */
export function machineTime(): MachineTime {
  try {
    return parseMachineTime(readFileSync('/proc/stat', 'utf8'));
  } catch {
    return { busyMs: 0, stolenMs: 0 };
  }
}

/** Parses the contents of /proc/stat. */
export function parseMachineTime(text: string): MachineTime {
  const [, ...fields] = (text.split('\n')[0] as string).trim().split(/\s+/).map(Number);
  const [user = 0, nice = 0, system = 0, , , irq = 0, softirq = 0, steal = 0] = fields;
  return { busyMs: (user + nice + system + irq + softirq) * TICK_MS, stolenMs: steal * TICK_MS };
}

/** Returns the IPv4 packets that this network namespace has received, or NaN on a system without /proc. */
export function packetsReceived(): number {
  if (process.platform !== 'linux') return Number.NaN;
  return Number(/^Ip: \d+ \d+ (\d+)/m.exec(readFileSync('/proc/net/snmp', 'latin1'))?.[1]);
}

export interface ProcessUsage {
  readonly residentBytes: number;
  readonly peakBytes: number;
  readonly cpuMs: number;
}

/** Returns a process's CPU time and memory usage, or zeros if it has exited or the system has no /proc. */
export function processUsage(pid: number): ProcessUsage {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8');
    const bytes = (field: string): number => Number(new RegExp(`${field}:\\s+(\\d+)`).exec(status)?.[1] ?? 0) * 1024;
    return { residentBytes: bytes('VmRSS'), peakBytes: bytes('VmHWM'), cpuMs: processCpuMs([pid]) };
  } catch {
    return { residentBytes: 0, peakBytes: 0, cpuMs: 0 };
  }
}

/**
 * Resets the kernel's record of the process's peak memory usage. If the system does not allow that, later readings of
 * the peak cover the process's entire lifetime.
 */
export function resetPeak(pid: number): void {
  try {
    writeFileSync(`/proc/${pid}/clear_refs`, '5');
  } catch {}
}

/** A process counts as idle when it uses less than this fraction of one core. */
const IDLE_SHARE = 0.08;
const IDLE_SAMPLE_MS = 500;
const IDLE_TIMEOUT_MS = 600_000;

/**
 * Returns the CPU time of all threads of the processes, in milliseconds. It uses the scheduler's nanosecond counters,
 * which do not include threads that have exited.
 */
export function threadsCpuMs(pids: readonly number[]): number {
  let nanoseconds = 0;
  for (const pid of pids) {
    for (const thread of readdirSync(`/proc/${pid}/task`)) {
      try {
        nanoseconds += Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'latin1'), 10);
      } catch {
        // The thread exited after it was listed.
      }
    }
  }
  return nanoseconds / 1e6;
}

/** Returns the CPU time of the processes in milliseconds, including exited threads, with a resolution of 10 ms. */
export function processCpuMs(pids: readonly number[]): number {
  let ticks = 0;
  for (const pid of pids) {
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1');
    // After the process name in parentheses, fields 11 and 12 are the user and system time.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    ticks += Number(fields[11]) + Number(fields[12]);
  }
  return ticks * TICK_MS;
}

/** Returns the bytes that the processes have caused to be written to a disk. */
export function diskBytesWritten(pids: readonly number[]): number {
  const bytesOf = (pid: number): number =>
    Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'latin1'))?.[1]);
  return pids.reduce((sum, pid) => sum + bytesOf(pid), 0);
}

/** Resolves when the processes have finished their background work, such as writing to a store. */
export async function untilIdle(pids: readonly number[]): Promise<void> {
  const isIdle = async (): Promise<boolean> => {
    const before = threadsCpuMs(pids);
    await delay(IDLE_SAMPLE_MS);
    return threadsCpuMs(pids) - before < IDLE_SHARE * IDLE_SAMPLE_MS * pids.length;
  };
  await until(isIdle, { goal: `the processes ${pids.join(', ')} are idle`, timeoutMs: IDLE_TIMEOUT_MS });
}
