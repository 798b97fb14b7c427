/**
 * Measures throughput for short periods ("slices") inside the client process of a benchmarked system. If only one get
 * or put is in flight at a time, the tinybench library times each operation. Otherwise the completed operations are
 * counted and divided by the time that actually elapsed.
 */
import { cpus } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { Bench } from 'tinybench';
import { answerQuestions } from '../child.ts';
import { machineTime } from '../proc.ts';
import type { Case } from './cases.ts';
import { Profiler } from './profile.ts';

/** Before operations are counted, the loops warm up for this fraction of the measurement's duration. */
const RUN_IN = 0.1;

/** A request that a benchmark loop sends again and again. `ask` sends it, and `check` throws if the reply is wrong. */
export interface Repeated {
  ask(): Promise<unknown>;
  check(answer: unknown): void;
}

export interface Contender {
  /**
   * Returns one operation per concurrent loop of the benchmark case. `isTrial` is true for a warm-up run, in which lock
   * operations also check mutual exclusion.
   */
  repeated(measured: Case, isTrial: boolean): readonly Repeated[] | Promise<readonly Repeated[]>;
  /** Returns the CPU time that all servers of the system have used since they started. */
  serverMicros(): Promise<number>;
}

export interface Slice {
  readonly measured: Case;
  readonly seconds: number;
  readonly isTrial: boolean;
  /** The file in which to save a CPU profile of this process, or null. */
  readonly profile: string | null;
}

export interface Measurement {
  /**
   * Operations per second. If operations ran one at a time and were timed individually, this is 1 divided by the median
   * latency.
   */
  readonly perSecond: number;
  /**
   * The median and 99th percentile of the round-trip time in microseconds, or null if the benchmark measured only
   * throughput.
   */
  readonly roundTrip: { readonly p50: number; readonly p99: number } | null;
  /** The CPU time that the client and the servers each used per operation, in microseconds. */
  readonly clientMicros: number;
  readonly serverMicros: number;
  /**
   * The average number of CPU cores that unrelated processes (`othersCores`) and the hypervisor (`stolenCores`) took up
   * during the measurement.
   */
  readonly othersCores: number;
  readonly stolenCores: number;
}

/**
 * Sets up a benchmarked system with `start`, and then runs one measurement for each IPC request of the parent process.
 * A `null` request only waits for the set-up to finish.
 */
export function serveContender(start: () => Promise<Contender>): void {
  const started = start();
  // Avoids an unhandled rejection. A failed start is reported in the reply to the parent's first request.
  started.catch(() => undefined);
  answerQuestions(async (slice: Slice | null) => {
    const contender = await started;
    return slice === null ? null : await profiled(slice.profile, () => measure(contender, slice));
  });
}

async function profiled<T>(file: string | null, work: () => Promise<T>): Promise<T> {
  if (file === null) return await work();
  const profiler = new Profiler();
  await profiler.begin();
  const result = await work();
  await profiler.end(file);
  return result;
}

async function measure(contender: Contender, { measured, seconds, isTrial }: Slice): Promise<Measurement> {
  const loops = await contender.repeated(measured, isTrial);
  const isTimed = measured.loops === 1 && !measured.operation.startsWith('lock');
  const [operations, roundTrip, before, after] = isTimed
    ? await time(contender, loops[0] as Repeated, seconds)
    : await count(contender, loops, seconds);
  const micros = after.atMicros - before.atMicros;
  const [client, server] = [after.client - before.client, after.server - before.server];
  return {
    perSecond: 1e6 / (roundTrip?.p50 ?? micros / operations),
    roundTrip,
    clientMicros: client / operations,
    serverMicros: server / operations,
    othersCores: Math.max(0, after.machine - before.machine - client - server) / micros,
    stolenCores: (after.stolen - before.stolen) / micros,
  };
}

type Counted = [operations: number, roundTrip: Measurement['roundTrip'], before: Moment, after: Moment];

/**
 * Runs the request loops concurrently, and counts the operations that complete in a period in which all of them are
 * running. Rejects immediately if a loop fails.
 */
async function count(contender: Contender, loops: readonly Repeated[], seconds: number): Promise<Counted> {
  let operations = 0;
  let isOver = false;
  const repeat = async (repeated: Repeated): Promise<void> => {
    do {
      repeated.check(await repeated.ask());
      operations += 1;
    } while (!isOver);
  };
  const all = Promise.all(loops.map(repeat));
  await Promise.race([delay(seconds * RUN_IN * 1000), all]);
  const [begun, before] = [operations, momentOf(contender)];
  // Extends the measurement until at least one operation has completed, which can take long on an overloaded machine.
  do await Promise.race([delay(seconds * 1000), all]);
  while (operations === begun);
  const [done, after] = [operations - begun, momentOf(contender)];
  isOver = true;
  await all;
  return [done, null, await before, await after];
}

async function time(contender: Contender, repeated: Repeated, seconds: number): Promise<Counted> {
  const bench = new Bench({ time: seconds * 1000, warmup: false, throws: true });
  bench.add('round trip', async () => repeated.check(await repeated.ask()), { async: true });
  const before = await momentOf(contender);
  const [task] = await bench.run();
  const after = await momentOf(contender);
  if (task?.result.state !== 'completed') throw new Error('tinybench did not complete the run');
  const { p50, p99, samplesCount } = task.result.latency;
  return [samplesCount, { p50: p50 * 1000, p99: p99 * 1000 }, before, after];
}

/** The current time, and the CPU time so far of this process, the servers and the machine, in microseconds. */
type Moment = Readonly<Record<'atMicros' | 'client' | 'server' | 'machine' | 'stolen', number>>;

async function momentOf(contender: Contender): Promise<Moment> {
  const server = contender.serverMicros();
  const { user, system } = process.cpuUsage();
  const busyMs = cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys, 0);
  const [atMicros, stolen] = [performance.now() * 1000, machineTime().stolenMs * 1000];
  return { atMicros, stolen, client: user + system, machine: busyMs * 1000, server: await server };
}
