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
import { retryUntil } from './retry.ts';
import type { Watch } from './watch.ts';

/** The mix has no deletes, because a delete with an unknown outcome is the most expensive case for the checker. */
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
  /** The indexes of the generation's keys. */
  readonly keys: readonly number[];
  /** The number of operations per second. */
  readonly rate: number;
  readonly seed: number;
  /** The path of the history file. */
  readonly history: string;
  readonly watch: Watch;
}

export class Generation {
  readonly #options: GenerationOptions;
  readonly #history: HistoryWriter;
  #stopped = false;

  constructor(options: GenerationOptions) {
    this.#options = options;
    this.#history = new HistoryWriter({ path: options.history, nowNs: options.watch.nowNs, writer: 0, writers: 1 });
    this.#history.meta({ ttl: LEASE_MS * NS_PER_MS, seed: options.seed });
  }

  stop(): void {
    this.#stopped = true;
  }

  /**
   * Runs until it is stopped and all requests have completed, and then reads every key. Returns the number of
   * unreadable keys.
   */
  async run(): Promise<number> {
    const { keys, clients, loopsPerClient } = this.#options;
    const revisions = new BigUint64Array(1 + Math.max(...keys));
    const host = this.#host();
    const loops = clients.flatMap((client, number) =>
      Array.from({ length: loopsPerClient }, (_, loop) => this.#loop(host, client, number, loop, revisions)),
    );
    await Promise.all(loops);
    const unread = await this.#readAll();
    this.#history.close();
    return unread;
  }

  #host(): FlowHost {
    const { keys, watch, rate } = this.#options;
    const isStopped = (): boolean => this.#stopped;
    return {
      mix: new Mix(parseMix(MIX)),
      picker: { pick: (random) => keys[random.below(keys.length)] as number },
      pacer: new Pacer({
        firstNs: watch.nowNs(),
        intervalNs: NS_PER_SECOND / rate,
        nowNs: watch.nowNs,
        after: (delayMs, callback) => void setTimeout(callback, delayMs),
        isStopped,
      }),
      nowNs: watch.nowNs,
      begin: () => !this.#stopped,
      get stopped() {
        return isStopped();
      },
      answered: (_kind, durationNs) => watch.took(durationNs),
      failed: (_kind, error) => {
        if (!(error instanceof KeyvalError)) throw error;
      },
    };
  }

  #loop(host: FlowHost, client: Client, number: number, loop: number, revisions: BigUint64Array): Promise<void> {
    const { index, seed, loopsPerClient, watch } = this.#options;
    const owner = `${number}.${loop}`;
    const values = new Values(1 + number * loopsPerClient + loop, VALUE_BYTES);
    const requests = watch.over(this.#recorded(client, owner));
    const operations = new Operations({ requests, values, revisions });
    const random = new Prng(seed).fork(`${index}.${owner}`);
    return runFlow(host, { random, operations, increments: null });
  }

  #recorded(client: Client, owner: string): RecordedRequests {
    return new RecordedRequests({ client, history: this.#history, owner, valueBytes: VALUE_BYTES });
  }

  /**
   * Reads every key, so that the checker detects lost writes. These reads are in the history, but not in the
   * statistics.
   */
  async #readAll(): Promise<number> {
    const requests = this.#recorded(this.#options.clients[0] as Client, 'end');
    const untilMs = performance.now() + READ_MS_MAX;
    const isRead = (read: () => Promise<unknown>): Promise<true | null> =>
      retryUntil(() => read().then(() => true as const), untilMs, READ_AGAIN_MS);
    const reads = this.#options.keys.flatMap((key) => [
      isRead(() => requests.get(dataKey(key))),
      isRead(() => requests.get(numberKey(key))),
      isRead(async () => requests.release(await requests.lock(lockKey(key)))),
    ]);
    return (await Promise.all(reads)).filter((read) => read === null).length;
  }
}
