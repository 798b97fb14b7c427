/** Reads the machine's total busy and stolen CPU time since boot from /proc/stat on Linux. */
import { readFileSync } from 'node:fs';

/** /proc counts CPU time in ticks of USER_HZ, which is 100 on every Linux platform that Node.js supports. */
const TICK_MS = 10;

export interface MachineTime {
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
