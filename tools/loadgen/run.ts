/**
 * The main flow of the load generator: connects, populates the keys, runs the worker threads until the run ends, and
 * merges their statistics. With `--verify`, it then checks that no counter increment was lost.
 */

import { randomUUID } from 'node:crypto';
import { createReadStream, createWriteStream, rmSync } from 'node:fs';
import { pipeline } from 'node:stream/promises';
import type { Client, ClusterStatus } from '../../src/index.ts';
import { runLoops } from '../load.ts';
import { startThread, type Thread } from '../thread.ts';
import { clockFrom } from './clock.ts';
import { HistoryWriter } from './history-writer.ts';
import { beginCounters, compareCounters, takeCounters } from './increments.ts';
import { dataKey, numberKey } from './operations.ts';
import type { LoadOptions } from './options.ts';
import { RecordedRequests } from './recorded-requests.ts';
import { type Report, reportOf } from './report.ts';
import { plainRequests, type Requests } from './requests.ts';
import { connectTo, LEASE_MS, type LoadThread, type ThreadTask } from './thread.ts';
import { Values } from './values.ts';

const NS_PER_MS = 1e6;
const SECONDS = 10;
/** The number of requests in flight while the keys are populated. */
const CONCURRENCY = 256;
const ERASE = '\r\u001b[K';

export interface RunHooks {
  /** Ends the run early. The report then covers the operations so far. */
  readonly stop: AbortSignal;
  /** The output stream for the live progress line, which is written only if the stream is a TTY. */
  readonly terminal: { readonly isTTY?: boolean; write(text: string): unknown };
  /** For tests only: increments the counters without locking, to prove that `--verify` detects lost updates. */
  readonly skipLock: boolean;
}

/** Runs the load. Throws a KeyvalError if it cannot connect, populate the keys or write the history. */
export async function runLoad(options: LoadOptions, hooks: RunHooks): Promise<Report> {
  const originNs = process.hrtime.bigint();
  await using client = await connectTo(options, 'main');
  const { history: path, threads, seed, valueBytes } = options;
  if (path === null) return await measure(options, hooks, client, plainRequests(client), originNs);
  const history = new HistoryWriter({ path, nowNs: clockFrom(originNs), writer: threads, writers: threads + 1 });
  history.meta({ ttl: LEASE_MS * NS_PER_MS, seed });
  const requests = new RecordedRequests({ client, history, owner: 'main', valueBytes });
  try {
    return await measure(options, hooks, client, requests, originNs);
  } finally {
    history.close();
    // Merges the threads' history files by concatenating them, as the format allows lines in any order.
    for (let thread = 0; thread < threads; thread += 1) {
      const part = `${path}.part-${thread}`;
      await pipeline(createReadStream(part), createWriteStream(path, { flags: 'a' }));
      rmSync(part);
    }
  }
}

async function measure(
  options: LoadOptions,
  { stop, terminal, skipLock }: RunHooks,
  client: Client,
  requests: Requests,
  originNs: bigint,
): Promise<Report> {
  const say = (text: string): unknown => terminal.isTTY === true && terminal.write(ERASE + text);
  const run = randomUUID().slice(0, 8);
  await using stack = new AsyncDisposableStack();
  const threads: Thread<LoadThread>[] = [];
  for (let thread = 0; thread < options.threads; thread += 1) {
    const workerData: ThreadTask = { thread, options, originNs, run, skipLock };
    threads.push(stack.use(await startThread<LoadThread>(new URL('./worker.ts', import.meta.url), workerData)));
  }
  say(`preparing ${options.keys.toLocaleString('en')} keys …`);
  await prepare(options, requests, stop);
  if (options.verify) await beginCounters(requests, run);

  const before = await cpuNow(client);
  const startNs = clockFrom(originNs)();
  const halt = (): void => void Promise.allSettled(threads.map(({ calls }) => calls.stop()));
  const seconds = options.seconds ?? (options.ops === null ? SECONDS : Number.POSITIVE_INFINITY);
  const timer = seconds === Number.POSITIVE_INFINITY ? undefined : setTimeout(halt, seconds * 1000);
  const line = setInterval(async () => say(await progressText(threads)), 1000);
  stop.addEventListener('abort', halt);
  if (stop.aborted) halt();
  const counted = await Promise.all(threads.map(({ calls }) => calls.run())).finally(() => {
    clearTimeout(timer);
    clearInterval(line);
    stop.removeEventListener('abort', halt);
    say('');
  });
  const cpu = cpuBetween(before, await cpuNow(client));
  const endNs = Math.max(...counted.map(({ endedNs }) => endedNs));
  const made = counted.map((one) => one.increments);
  const increments = options.verify ? compareCounters(await takeCounters(requests, run), made) : null;
  const counts = counted.map((one) => one.counts);
  return reportOf({ options, seconds: (endNs - startNs) / 1e9, counts, cpu, increments });
}

/** Writes every key before the run, so that gets find a value from this run. `stop` ends the writing early. */
async function prepare({ keys, mix, valueBytes }: LoadOptions, requests: Requests, stop: AbortSignal): Promise<void> {
  // To be unique, each generated value includes an ID of the code that wrote it. These initial writes use ID 0, and the
  // request loops use IDs from 1.
  const values = new Values(0, valueBytes);
  const limits = { loops: CONCURRENCY, count: keys, until: () => stop.aborted };
  if (/get|put|cas|delete/.test(mix)) await runLoops(limits, (index) => requests.put(dataKey(index), values.next()));
  if (mix.includes('incr')) await runLoops(limits, (index) => requests.put(numberKey(index), '0'));
}

let shownOperations = 0;

async function progressText(threads: readonly Thread<LoadThread>[]): Promise<string> {
  const all = await Promise.all(threads.map(({ calls }) => calls.progress()));
  const operations = all.reduce((sum, one) => sum + one.operations, 0);
  const errors = all.reduce((sum, one) => sum + one.errors, 0);
  const lately = operations - shownOperations;
  shownOperations = operations;
  return `${lately.toLocaleString('en')} ops/s   ${errors.toLocaleString('en')} errors`;
}

/** The CPU time so far of this process, including all its threads, and of each node, in microseconds. */
interface CpuMoment {
  readonly client: number;
  readonly nodes: ClusterStatus['nodes'];
}

async function cpuNow(client: Client): Promise<CpuMoment> {
  const { nodes } = await client.status();
  const { user, system } = process.cpuUsage();
  return { client: user + system, nodes };
}

/** Returns the CPU time used between two readings. `nodes` is null if a node was down or has restarted. */
function cpuBetween(before: CpuMoment, after: CpuMoment): { client: number; nodes: number | null } {
  let nodes: number | null = 0;
  for (const node of after.nodes) {
    const earlier = before.nodes.find(({ endpoint }) => endpoint === node.endpoint);
    const isSame = node.state === 'up' && earlier?.state === 'up' && earlier.incarnation === node.incarnation;
    nodes = nodes === null || !isSame ? null : nodes + node.cpuMicros - earlier.cpuMicros;
  }
  return { client: after.client - before.client, nodes };
}
