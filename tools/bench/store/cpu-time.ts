/** Reads the CPU time of other processes from Linux's /proc. */

import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../until.ts';

/** Processes count as idle once they use less than this share of a core each. */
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
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    ticks += Number(fields[11]) + Number(fields[12]);
  }
  return ticks * 10;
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
