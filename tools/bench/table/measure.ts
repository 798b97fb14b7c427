/** Measures the CPU time of a row's sides in alternating slices. */
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { processCpuMs, threadsCpuMs } from '../../proc.ts';
import { alternate } from '../sampling.ts';
import type { Run, Side } from './row.ts';
import type { Systems } from './systems.ts';

/** The resolution of the CPU times in /proc/PID/stat. */
const TICK_MS = 10;
/** Replicas get this long to finish their share of a slice. */
const SETTLE_MS = 5;
/** The part of the warm-up that a side gets if only its client needs compiling. */
const SHORT_WARM_UP = 0.2;

export interface Timing {
  readonly rounds: number;
  readonly sliceMs: number;
  readonly warmUpMs: number;
}

/** The CPU time of one operation in one slice. */
export interface Cost {
  readonly serverMicros: number;
  readonly clientMicros: number;
}

/**
 * Prepares the sides, warms them up, and measures one slice of each in every round. Returns the costs by the side's
 * name, without the sides that lack the feature. An abort closes the clients, which ends a job that hangs.
 */
export async function measureSides(
  sides: readonly Side[],
  systems: Systems,
  { rounds, sliceMs, warmUpMs }: Timing,
  signal: AbortSignal,
): Promise<Record<string, Cost[]>> {
  await using stack = new AsyncDisposableStack();
  const measure = async (): Promise<Record<string, Cost[]>> => {
    const slices: Record<string, () => Promise<Cost>> = {};
    for (const { name, isCompiledLate, prepare } of sides) {
      const prepared = await prepare(systems, stack);
      if (prepared === null) continue;
      await prepared.run(isCompiledLate ? warmUpMs : SHORT_WARM_UP * warmUpMs);
      slices[name] = () => measureSlice(prepared.pids, prepared.run, sliceMs);
    }
    return await alternate(rounds, slices);
  };
  const aborted = new Promise<never>((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
  return await Promise.race([measure(), aborted]);
}

async function measureSlice(pids: readonly number[], run: Run, durationMs: number): Promise<Cost> {
  const readServerMs = startCpuClock(pids);
  const clientBeforeMs = ownCpuMs();
  const result = await run(durationMs);
  if (typeof result !== 'number') return { serverMicros: (1000 * result.serverMs) / result.count, clientMicros: 0 };
  const clientMs = ownCpuMs() - clientBeforeMs;
  if (result === 0) throw new Error('a slice completed no operation');
  await delay(SETTLE_MS);
  return { serverMicros: (1000 * readServerMs()) / result, clientMicros: (1000 * clientMs) / result };
}

/** Returns a function that reads the CPU time that the processes and their children have used since this call. */
export function startCpuClock(pids: readonly number[]): () => number {
  const before = { threads: threadsCpuMs(pids), processes: processCpuMs(pids), children: childrenCpuMs(pids) };
  return () => {
    const [precise, coarse] = [threadsCpuMs(pids) - before.threads, processCpuMs(pids) - before.processes];
    // The precise counters lose the time of a thread that exits. The coarse ones round user and system time down.
    const hasLostThread = precise < Math.max(0, coarse - 2 * TICK_MS * pids.length);
    return (hasLostThread ? coarse : precise) + childrenCpuMs(pids) - before.children;
  };
}

/** Returns the CPU time of this process, which runs all clients, and of the programs that it has run to their end. */
function ownCpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000 + childrenCpuMs([process.pid]);
}

/** Returns the CPU time of the processes' exited children, such as the one that rewrites Redis's log. */
function childrenCpuMs(pids: readonly number[]): number {
  let ticks = 0;
  for (const pid of pids) {
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1');
    // After the process name in parentheses, fields 13 and 14 are the children's user and system time.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    ticks += Number(fields[13]) + Number(fields[14]);
  }
  return ticks * TICK_MS;
}
