/**
 * Measures the latency of watch events, and how the cost of starting a watch depends on the number of keys.
 *
 * Events are measured with one put in flight. A new cluster has a higher p99 for about its first 15,000 events, while
 * V8 optimizes the code.
 */
import { EventEmitter, once } from 'node:events';
import { Etcd3 } from 'etcd3';
import type { Client } from '../../../src/client.ts';
import { EtcdCluster } from '../../etcd.ts';
import { percentile } from '../../figures.ts';
import { runLoops } from '../../load.ts';
import { threadsCpuMs, untilIdle } from '../../proc.ts';
import { alternateAfterWarmUp, secondsFor } from '../sampling.ts';
import type { Comparison } from '../store/comparison.ts';
import { keyAt } from '../store/data-set.ts';
import { type FilledCluster, KeyvalCluster, openLargeAndSmall } from '../store/systems.ts';
import type { Settings } from './coordination-bench.ts';

const PREFIX = 'config/';
const KEYS = 100;
const VALUE_BYTES = 64;
const EVENT_TIMEOUT_MS = 60_000;

/** Emits each value that a watch receives, with the time of its arrival. */
type Arrivals = EventEmitter<{ value: [value: string | null, atMs: number]; synced: []; error: [error: unknown] }>;
type Put = (key: string, value: string) => Promise<unknown>;

/**
 * Measures the time from the call of `put` until a second client, which watches a prefix on all partitions, receives
 * the event. One put is in flight at a time. Both clients run in this process, so that they share a clock.
 */
export async function compareEventLatency(settings: Settings): Promise<Comparison[]> {
  const { folder, etcdFolder, port, rounds, roundMs } = settings;
  await using etcd = await EtcdCluster.start(etcdFolder);
  await using cluster = await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port });
  await using writer = await cluster.connect();
  await using reader = await cluster.connect();
  await using cleanUp = new AsyncDisposableStack();

  const keyvalArrivals: Arrivals = new EventEmitter();
  const watch = cleanUp.use(reader.watch({ prefix: PREFIX }));
  const follow = async (): Promise<void> => {
    for await (const update of watch) {
      if (update.type === 'synced') keyvalArrivals.emit('synced');
      if (update.type !== 'changes') continue;
      for (const { value } of update.events) keyvalArrivals.emit('value', value, performance.now());
    }
  };
  follow().catch((error) => keyvalArrivals.emit('error', error));
  await once(keyvalArrivals, 'synced');

  const etcdArrivals: Arrivals = new EventEmitter();
  const etcdReader = cleanUp.adopt(new Etcd3({ hosts: etcd.leaderUrl }), (client) => client.close());
  const watcher = cleanUp.adopt(await etcdReader.watch().prefix(PREFIX).create(), (created) => created.cancel());
  watcher.on('put', ({ value }) => etcdArrivals.emit('value', value.toString(), performance.now()));
  watcher.on('error', (error) => etcdArrivals.emit('error', error));

  const round = (put: Put, arrivals: Arrivals) => async (): Promise<number[]> => {
    await untilIdle([...etcd.pids, ...cluster.pids]);
    return await measureDelays(put, arrivals, roundMs);
  };
  const measurements = {
    keyval: round((key, value) => writer.put(key, value), keyvalArrivals),
    etcd: round((key, value) => etcd.client.put(key).value(value).exec(), etcdArrivals),
  };
  // The warm-up is long, because V8 optimizes the code during the first 15,000 or so events, which delays them.
  const first = await alternateAfterWarmUp(rounds, measurements);
  const later = await alternateAfterWarmUp(rounds, measurements);
  const compare = (delays: typeof first, percent: number, when: string): Comparison => [
    `put to event${when}: p${percent}, ms`,
    delays.keyval.map((all) => percentile(all, percent)),
    'etcd',
    delays.etcd.map((all) => percentile(all, percent)),
  ];
  return [compare(later, 50, ''), compare(later, 99, ''), compare(first, 99, ' in a new cluster')];
}

/** Returns the delay of each event in milliseconds. Throws if an event is missing or has the wrong value. */
async function measureDelays(put: Put, arrivals: Arrivals, durationMs: number): Promise<number[]> {
  const delays: number[] = [];
  const signal = AbortSignal.timeout(durationMs + EVENT_TIMEOUT_MS);
  await runLoops({ loops: 1, durationMs }, async () => {
    const value = `${delays.length}`.padStart(VALUE_BYTES, '0');
    const arrival = once(arrivals, 'value', { signal });
    const startMs = performance.now();
    const [[received, atMs]] = await Promise.all([arrival, put(`${PREFIX}${delays.length % KEYS}`, value)]);
    if (received !== value) throw new Error(`the watch received ${received}, expected ${value}`);
    delays.push(atMs - startMs);
  });
  return delays;
}

const PREFIX_KEYS = 10;
const STARTS_PER_ROUND = 200;

interface Cost {
  readonly medianMs: number;
  /** The CPU time that the client and all nodes use to start one watch. */
  readonly cpuMs: number;
}

export async function compareWatchStart(settings: Settings): Promise<Comparison[]> {
  const { rounds } = settings;
  await using stack = new AsyncDisposableStack();
  const [large, small] = await openLargeAndSmall(stack, settings);
  const starts = Math.min(STARTS_PER_ROUND, Math.floor(small.size / PREFIX_KEYS / (rounds + 1)));

  const round = ({ cluster, client, size }: FilledCluster): (() => Promise<Cost>) => {
    // Each watch gets a new prefix. A repeated prefix would start faster, because the nodes would already track it.
    const stride = PREFIX_KEYS * Math.floor(size / PREFIX_KEYS / (starts * (rounds + 1)));
    let used = 0;
    return async () => {
      const pids = [process.pid, ...cluster.pids];
      const cpuBeforeMs = threadsCpuMs(pids);
      const seconds: number[] = [];
      while (seconds.length < starts) {
        const prefix = keyAt(stride * used++).slice(0, -1);
        seconds.push(await secondsFor(() => startWatch(client, prefix)));
      }
      return { medianMs: 1000 * percentile(seconds, 50), cpuMs: (threadsCpuMs(pids) - cpuBeforeMs) / starts };
    };
  };
  const costs = await alternateAfterWarmUp(rounds, { large: round(large), small: round(small) });
  const row = (unit: string, field: keyof Cost): Comparison => [
    `start a watch on ${PREFIX_KEYS} of ${large.size.toLocaleString('en')} keys: ${unit}`,
    costs.large.map((cost) => cost[field]),
    `${small.size.toLocaleString('en')} keys`,
    costs.small.map((cost) => cost[field]),
  ];
  return [row('p50, ms', 'medianMs'), row('CPU ms', 'cpuMs')];
}

/** Opens a watch, reads the existing keys until the watch reports that it is up to date, and closes it. */
async function startWatch(client: Client, prefix: string): Promise<void> {
  let count = 0;
  for await (const update of client.watch({ prefix })) {
    if (update.type === 'synced') break;
    if (update.type === 'changes') count += update.events.length;
  }
  if (count !== PREFIX_KEYS) throw new Error(`the watch of ${prefix} listed ${count} keys, expected ${PREFIX_KEYS}`);
}
