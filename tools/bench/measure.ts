/**
 * Takes timed samples ("slices") inside the client process of a benchmarked system. For a single get or put loop,
 * tinybench times each operation. Other cases count the operations between two clock readings, so a late timer does not
 * distort the result.
 */
import { cpus } from 'node:os';
import { performance } from 'node:perf_hooks';
import { setTimeout as delay } from 'node:timers/promises';
import { Bench } from 'tinybench';
import { answerQuestions } from '../child.ts';
import { machineTime } from '../machine-time.ts';
import { Profiler } from '../profiler.ts';
import type { Case } from './cases.ts';

/** Part of a slice that loops run before it counts. */
const RUN_IN = 0.1;

/** One loop's operation, over and over. An answer that is not right is an error. */
export interface Repeated {
  ask(): Promise<unknown>;
  check(answer: unknown): void;
}

export interface Contender {
  /** One for each loop. `isTrial`: nothing is measured, so that locks can be held for a while and be seen to exclude others. */
  repeated(measured: Case, isTrial: boolean): readonly Repeated[] | Promise<readonly Repeated[]>;
  /** Processor time of all its servers since their start. */
  serverMicros(): Promise<number>;
}

export interface Slice {
  readonly measured: Case;
  readonly seconds: number;
  readonly isTrial: boolean;
  /** File for a CPU profile of this process. */
  readonly profile: string | null;
}

export interface Measurement {
  /** Operations a second; of round trips, as many as their median allows. */
  readonly perSecond: number;
  /** Microseconds; null where many are under way. */
  readonly roundTrip: { readonly p50: number; readonly p99: number } | null;
  /** Processor time of an operation, microseconds. */
  readonly clientMicros: number;
  readonly serverMicros: number;
  /** How many cores other processes kept busy meanwhile, and how many the host took from this machine. */
  readonly othersCores: number;
  readonly stolenCores: number;
}

/** Answers `null` when the contender is ready, and slices with their measurement. */
export function serveContender(start: () => Promise<Contender>): void {
  const started = start();
  started.catch(() => undefined); // told to the first who asks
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

/** What all loops do between two moments at which all of them are busy. A loop that fails ends it at once. */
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
  // On a machine that is short of time nothing may have been done yet: then it goes on.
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

/** Processor time so far, microseconds: of this process, the servers, and the whole machine. */
type Moment = Readonly<Record<'atMicros' | 'client' | 'server' | 'machine' | 'stolen', number>>;

async function momentOf(contender: Contender): Promise<Moment> {
  const server = contender.serverMicros();
  const { user, system } = process.cpuUsage();
  const busyMs = cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys, 0);
  const [atMicros, stolen] = [performance.now() * 1000, machineTime().stolenMs * 1000];
  return { atMicros, stolen, client: user + system, machine: busyMs * 1000, server: await server };
}
