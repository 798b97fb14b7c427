/**
 * Runs one generation of the chaos workload: a period with its own keys and its own history file. Histories are checked
 * key by key, so splitting a long run into generations does not weaken the check. It bounds the checker's work and the
 * number of operations with unknown outcome per key.
 */
import { Prng } from '../../src/base/prng.ts';
import { type Client, KeyvalError } from '../../src/index.ts';
import { type FlowHost, runFlow } from '../loadgen/flow.ts';
import { HistoryWriter } from '../loadgen/history-writer.ts';
import { Mix, parseMix } from '../loadgen/mix.ts';
import { dataKey, lockKey, numberKey, Operations } from '../loadgen/operations.ts';
import { Pacer } from '../loadgen/pacer.ts';
import { RecordedRequests } from '../loadgen/recorded-requests.ts';
import { Values } from '../loadgen/values.ts';
import { LEASE_MS } from './client.ts';
import { times } from './faults.ts';
import { retryUntil } from './retry.ts';
import { partitionOfKey, type Watch } from './watch.ts';

/**
 * The percentage of each operation in the workload. There are no deletes, because a delete with an unknown outcome is
 * the most expensive case for the linearizability checker.
 */
const MIX = 'get=45,put=25,cas=10,incr=10,lock=5,trylock=5';
const VALUE_BYTES = 32;
const NS_PER_SECOND = 1e9;
const NS_PER_MS = 1e6;

/** The final read of a key is retried for this long, which exceeds the duration of any fault. */
const READ_MS_MAX = 60_000;
const READ_AGAIN_MS = 100;

export interface GenerationOptions {
  /** The number of this generation, a period of the workload with its own keys and history. The first is 0. */
  readonly index: number;
  readonly clients: readonly Client[];
  readonly loopsPerClient: number;
  /** The indexes of the keys that this period of the workload uses. Each key's name is derived from its index. */
  readonly keys: readonly number[];
  /** The number of operations per second. */
  readonly rate: number;
  readonly seed: number;
  /** The path of the history file. */
  readonly history: string;
  readonly watch: Watch;
}

/**
 * Runs the workload on one set of keys until `stop` aborts and all requests have completed, and then reads each of
 * those keys. Returns the number of keys that could not be read.
 */
export async function runGeneration(options: GenerationOptions, stop: AbortSignal): Promise<number> {
  const { index, keys, clients, loopsPerClient, seed, watch } = options;
  const history = new HistoryWriter({ path: options.history, nowNs: watch.nowNs, writer: 0, writers: 1 });
  history.meta({ ttl: LEASE_MS * NS_PER_MS, seed });
  const recorded = (client: Client, owner: string): RecordedRequests =>
    new RecordedRequests({ client, history, owner, valueBytes: VALUE_BYTES });
  const revisions = new BigUint64Array(1 + Math.max(...keys));
  const host = flowHostOf(options, stop);
  const loops = clients.flatMap((client, number) =>
    times(loopsPerClient, (loop) => {
      const owner = `${number}.${loop}`;
      const values = new Values(1 + number * loopsPerClient + loop, VALUE_BYTES);
      const operations = new Operations({ requests: watch.over(recorded(client, owner)), values, revisions });
      return runFlow(host, { random: new Prng(seed).fork(`${index}.${owner}`), operations, increments: null });
    }),
  );
  await Promise.all(loops);
  const unread = await readAll(recorded(clients[0] as Client, 'end'), keys);
  history.close();
  return unread;
}

/**
 * Returns `count` key indexes, starting at `first`. The numbers of keys in any two partitions differ by at most one.
 * Every partition then receives the same request rate, so a gap in its replies indicates an outage.
 */
export function evenKeys(first: number, count: number, partitions: number): number[] {
  const each = Math.floor(count / partitions);
  const taken: number[] = new Array(partitions).fill(0);
  let extra = count - each * partitions;
  const indexes: number[] = [];
  for (let index = first; indexes.length < count; index += 1) {
    const partition = partitionOfKey(dataKey(index), partitions);
    const before = taken[partition] as number;
    if (before > each || (before === each && extra === 0)) continue;
    if (before === each) extra -= 1;
    taken[partition] = before + 1;
    indexes.push(index);
  }
  return indexes;
}

function flowHostOf({ keys, watch, rate }: GenerationOptions, stop: AbortSignal): FlowHost {
  return {
    mix: new Mix(parseMix(MIX)),
    picker: { pick: (random) => keys[random.below(keys.length)] as number },
    pacer: new Pacer({
      firstNs: watch.nowNs(),
      intervalNs: NS_PER_SECOND / rate,
      nowNs: watch.nowNs,
      after: (delayMs, callback) => void setTimeout(callback, delayMs),
      isStopped: () => stop.aborted,
    }),
    nowNs: watch.nowNs,
    begin: () => !stop.aborted,
    get stopped() {
      return stop.aborted;
    },
    answered: (_kind, durationNs) => watch.took(durationNs),
    failed: (_kind, error) => {
      if (!(error instanceof KeyvalError)) throw error;
    },
  };
}

/** Reads every key, so that the checker detects lost writes. These reads are in the history, but not in the statistics. */
async function readAll(requests: RecordedRequests, keys: readonly number[]): Promise<number> {
  const untilMs = performance.now() + READ_MS_MAX;
  const isRead = (read: () => Promise<unknown>): Promise<true | null> =>
    retryUntil(() => read().then(() => true as const), untilMs, READ_AGAIN_MS);
  const reads = keys.flatMap((key) => [
    isRead(() => requests.get(dataKey(key))),
    isRead(() => requests.get(numberKey(key))),
    isRead(async () => requests.release(await requests.lock(lockKey(key)))),
  ]);
  return (await Promise.all(reads)).filter((read) => read === null).length;
}
