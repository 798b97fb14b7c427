/**
 * The child process of the add-on benchmark. Runs all measurements once, and reports the results and the native add-ons
 * that were loaded.
 */
import { createHash } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import { ThreadPool } from '../src/io/threads/worker-pool.ts';
import { measurePath, pathGroups, pathsOf } from '../tools/bench/micro/paths.ts';
import { answerQuestions } from '../tools/child.ts';
import { loadedAddons } from './addons.ts';
import { openKeyvalTraffic } from './keyval-traffic.ts';
import { framesPerCall, masking, openEcho, payloadOf, unmasking } from './web-socket.ts';

export interface ModeQuestion {
  readonly sizes: readonly number[];
  /** The number of keys in the key table benchmarks. */
  readonly keys: number;
  readonly seconds: number;
}

/** The time per operation of one code path at one payload size. `payloadBytes` is 0 if the path has no payload. */
export interface ModeFigure {
  readonly path: string;
  readonly payloadBytes: number;
  readonly nanos: number;
}

export interface ModeAnswer {
  /** The paths of the native add-ons (`.node` files) that the child process has loaded. */
  readonly addons: readonly string[];
  readonly execArgv: readonly string[];
  readonly figures: readonly ModeFigure[];
}

const WARM_UP_BYTES = 256;
/** The input size of the SHA-256 task, which is large enough to be sent to a worker thread. */
const DIGEST_BYTES: number = 1024 * 1024;

answerQuestions(async (question: ModeQuestion): Promise<ModeAnswer> => {
  const figures = [
    ...(await webSocket(question)),
    ...(await keyvalOverWebSocket(question)),
    ...(await ownPaths(question)),
    await workerTask(question),
  ];
  return { addons: loadedAddons(), execArgv: process.execArgv, figures };
});

async function webSocket({ sizes, seconds }: ModeQuestion): Promise<ModeFigure[]> {
  const figures: ModeFigure[] = [];
  await using echo = await openEcho();
  const echoNanos = (bytes: number, duration: number): Promise<number> => {
    const [payload, frames] = [payloadOf(bytes), framesPerCall(bytes)];
    return cpuNanosOf(duration, frames, () => echo.exchange(payload, frames));
  };
  // Warm up first, because the first frames are slow at any size while the JIT compiles the code.
  await echoNanos(WARM_UP_BYTES, 2 * seconds);
  for (const payloadBytes of sizes) {
    const { nanos: mask } = await measurePath(masking(payloadBytes), seconds);
    const { nanos: unmask } = await measurePath(unmasking(payloadBytes), seconds);
    const nanosOf = { mask, unmask, echo: await echoNanos(payloadBytes, seconds) };
    figures.push(...Object.entries(nanosOf).map(([path, nanos]) => ({ path, payloadBytes, nanos })));
  }
  return figures;
}

async function keyvalOverWebSocket({ sizes, seconds }: ModeQuestion): Promise<ModeFigure[]> {
  const figures: ModeFigure[] = [];
  await using traffic = await openKeyvalTraffic();
  const warmUp = traffic.workloadOf(WARM_UP_BYTES);
  await cpuNanosOf(4 * seconds, 1, () => warmUp.put().then(warmUp.get));
  for (const payloadBytes of sizes) {
    const workload = traffic.workloadOf(payloadBytes);
    for (const request of ['put', 'get'] as const) {
      const nanos = await cpuNanosOf(seconds, workload.requests, workload[request]);
      figures.push({ path: `keyval ${request}`, payloadBytes, nanos });
    }
  }
  return figures;
}

/** Measures keyval's own hot paths, such as frame decoding and key table operations, which use no add-on. */
async function ownPaths({ keys, seconds }: ModeQuestion): Promise<ModeFigure[]> {
  const figures: ModeFigure[] = [];
  for (const path of pathGroups.filter((group) => group !== 'map').flatMap((group) => pathsOf(group, keys))) {
    const { name, nanos } = await measurePath(path, seconds);
    figures.push({ path: name, payloadBytes: 0, nanos });
  }
  return figures;
}

/**
 * Measures the CPU time of a SHA-256 task that is sent to a worker thread through the node's thread pool.
 * @throws Error if the digest is wrong or the task did not run on a worker thread.
 */
async function workerTask({ seconds }: ModeQuestion): Promise<ModeFigure> {
  const failures: string[] = [];
  const pool = new ThreadPool({ threadsMax: 1, onFailure: (message) => failures.push(message) });
  const input = payloadOf(DIGEST_BYTES);
  const expected = createHash('sha256').update(input).digest();
  let asked = 0;
  const nanos = await cpuNanosOf(seconds, 1, async () => {
    asked += 1;
    if (!expected.equals(await pool.run('sha256', new Uint8Array(input)))) throw new Error('another digest');
  });
  const { tasks } = pool.stats;
  await pool.close();
  if (tasks !== asked || failures.length > 0) throw new Error(`worker threads failed: ${failures.join('; ')}`);
  return { path: 'digest of 1 MiB in a worker thread', payloadBytes: 0, nanos };
}

/**
 * Repeats `work` for `seconds` after a warm-up, and returns the CPU time of all threads per operation, in nanoseconds.
 * Unlike elapsed time, CPU time excludes periods in which other processes run.
 */
async function cpuNanosOf(seconds: number, operations: number, work: () => Promise<void>): Promise<number> {
  const repeat = async (milliseconds: number): Promise<number> => {
    const before = process.cpuUsage();
    const endMs = performance.now() + milliseconds;
    let times = 0;
    do {
      await work();
      times += 1;
    } while (performance.now() < endMs);
    const { user, system } = process.cpuUsage(before);
    return ((user + system) * 1000) / (times * operations);
  };
  await repeat(seconds * 500);
  return await repeat(seconds * 1000);
}
