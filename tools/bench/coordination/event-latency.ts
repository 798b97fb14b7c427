/**
 * Measures the time from the call of `put` until a second client, which watches an untagged prefix, receives the event.
 * One put is in flight at a time. Both clients run in this process, so that they share a clock.
 */

import { EventEmitter, once } from 'node:events';
import { Etcd3 } from 'etcd3';
import { EtcdCluster } from '../../etcd.ts';
import { percentile } from '../../figures.ts';
import { runLoops } from '../../load.ts';
import { alternateAfterWarmUp } from '../sampling.ts';
import type { Comparison } from '../store/comparison.ts';
import { untilIdle } from '../store/cpu-time.ts';
import { KeyvalCluster } from '../store/systems.ts';
import type { Settings } from './settings.ts';

const PREFIX = 'config/';
const KEYS = 100;
const VALUE_BYTES = 64;
const EVENT_TIMEOUT_MS = 60_000;

/** Emits each value that a watch receives, with the time of its arrival. */
type Arrivals = EventEmitter<{ value: [value: string | null, atMs: number]; synced: []; error: [error: unknown] }>;
type Put = (key: string, value: string) => Promise<unknown>;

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
  // With one put in flight, V8 takes about 15,000 events to optimize the code, and its compiler threads delay some.
  const first = await alternateAfterWarmUp(rounds, measurements);
  const later = await alternateAfterWarmUp(rounds, measurements);
  const compare = (delays: typeof first, percent: number, when: string): Comparison => ({
    measure: `put to event${when}: p${percent}, ms`,
    keyval: delays.keyval.map((all) => percentile(all, percent)),
    reference: 'etcd',
    referenceFigures: delays.etcd.map((all) => percentile(all, percent)),
  });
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
