/**
 * Measures the test files of a thread, in which ava loads this module first. The CPU time covers that thread, the
 * threads that it starts and, on Linux, its child processes. It omits V8's background threads, which all files share.
 */

import type { ChildProcess } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { appendFileSync, readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Worker } from 'node:worker_threads';
import test from 'ava';

const TICK_MS = 10;
const SAMPLE_INTERVAL_MS = 250;

const totals: Map<string, readonly [wallMs: number, cpuMs: number]> = new Map();
let lap = { file: relative('.', fileURLToPath(test.meta.file)), wallMs: process.uptime() * 1000, cpuMs: 0 };
let otherCpuMs = 0;

/** Attributes the time from now on to `file`. */
export function timeFile(file: string): void {
  const { user, system } = process.threadCpuUsage();
  const next = { file, wallMs: process.uptime() * 1000, cpuMs: (user + system) / 1000 + otherCpuMs };
  const [wallMs, cpuMs] = totals.get(lap.file) ?? [0, 0];
  totals.set(lap.file, [wallMs + next.wallMs - lap.wallMs, cpuMs + next.cpuMs - lap.cpuMs]);
  lap = next;
}

/**
 * Starts measuring, and logs the result in the run's `folder` when the thread ends. The kernel reports only one total
 * for the ended children of all threads, so `claimedTicks` shares how much of it has been attributed to a file.
 */
export default function startStopwatch(folder: string, claimedTicks: Int32Array): void {
  const claimChildren = (): void => {
    const ticks = endedChildrenTicks();
    otherCpuMs += (ticks - Atomics.exchange(claimedTicks, 0, ticks)) * TICK_MS;
  };
  subscribe('child_process', (message) => (message as { process: ChildProcess }).process.once('exit', claimChildren));
  subscribe('worker_threads', (message) => {
    const { worker } = message as { worker: Worker };
    let usedMs = 0;
    const timer = setInterval(async () => {
      const { user, system } = await worker.cpuUsage().catch(() => ({ user: 0, system: 0 }));
      const addedMs = Math.max(0, (user + system) / 1000 - usedMs);
      usedMs += addedMs;
      otherCpuMs += addedMs;
    }, SAMPLE_INTERVAL_MS).unref();
    worker.once('exit', () => clearInterval(timer));
  });
  process.once('exit', () => {
    // Synchronous children emit no event.
    claimChildren();
    timeFile(lap.file);
    for (const [file, times] of totals) {
      const entry = [file, times.map((ms) => Math.round(ms / 100) / 10)];
      appendFileSync(join(folder, 'times.ndjson'), `${JSON.stringify(entry)}\n`);
    }
  });
}

/** Returns the CPU time of this process's ended children: the fields `cutime` and `cstime` of proc(5). */
function endedChildrenTicks(): number {
  if (process.platform !== 'linux') return 0;
  const stat = readFileSync('/proc/self/stat', 'utf8');
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return Number(fields[13]) + Number(fields[14]);
}
