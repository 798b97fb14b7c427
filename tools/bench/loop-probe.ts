/**
 * Measures the main thread of other Node.js processes. When it is preloaded with `probeArguments`, this module samples the event
 * loop of its process and appends the results to a file, which `loadBetween` reads.
 */
import { appendFileSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isMainThread } from 'node:worker_threads';

const SAMPLE_MS = 10;
const RECORD_MS = 100;

export interface Load {
  readonly cpuMs: number;
  /**
   * The longest event-loop stall, measured as the delay of a periodic timer. It includes time in which the machine ran
   * other processes.
   */
  readonly stallMs: number;
  /** The most CPU time that was used between two consecutive samples of the event loop. */
  readonly stallCpuMs: number;
}

const NO_LOAD: Load = { cpuMs: 0, stallMs: 0, stallCpuMs: 0 };

/** Returns the Node.js options that make a process write samples of its event-loop load to a file in `folder`. */
export function probeArguments(folder: string): string[] {
  return [`--import=${import.meta.url}?${new URLSearchParams({ folder })}`];
}

/**
 * Reads the event-loop samples that the measured processes wrote to `folder`. Returns their total CPU time and their
 * longest stalls between two Unix times. It leaves out the first `startUpMs` of each process.
 */
export function loadBetween(folder: string, fromMs: number, untilMs: number, startUpMs = 0): Load {
  return readdirSync(folder)
    .map((name) => readFileSync(join(folder, name), 'utf8').split('\n').slice(0, -1))
    .map((lines) => lines.map((line) => JSON.parse(line) as Load & { atMs: number }))
    .flatMap((records) => records.filter(({ atMs }) => atMs >= (records[0]?.atMs ?? 0) + startUpMs))
    .filter(({ atMs }) => atMs > fromMs && atMs <= untilMs)
    .reduce(combined, NO_LOAD);
}

function combined(one: Load, other: Load): Load {
  return {
    cpuMs: one.cpuMs + other.cpuMs,
    stallMs: Math.max(one.stallMs, other.stallMs),
    stallCpuMs: Math.max(one.stallCpuMs, other.stallCpuMs),
  };
}

function sample(): { atMs: number; cpuMs: number } {
  const { user, system } = process.threadCpuUsage();
  return { atMs: Date.now(), cpuMs: (user + system) / 1000 };
}

function record(file: string): void {
  let last = sample();
  let recordedAtMs = last.atMs;
  let load = NO_LOAD;
  setInterval(() => {
    const now = sample();
    const cpuMs = now.cpuMs - last.cpuMs;
    load = combined(load, { cpuMs, stallMs: now.atMs - last.atMs - SAMPLE_MS, stallCpuMs: cpuMs });
    last = now;
    if (now.atMs - recordedAtMs < RECORD_MS) return;
    appendFileSync(file, `${JSON.stringify({ atMs: now.atMs, ...load })}\n`);
    recordedAtMs = now.atMs;
    load = NO_LOAD;
  }, SAMPLE_MS).unref();
}

const folder = new URL(import.meta.url).searchParams.get('folder');
if (folder !== null && isMainThread) record(join(folder, `${process.pid}`));
