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
import { insist } from './insist.ts';
import type { Watch } from './watch.ts';

/** No deletes: what stays unknown of them costs the judge most. */
const MIX = 'get=45,put=25,cas=10,incr=10,lock=5,trylock=5';
const VALUE_BYTES = 32;
const NS_PER_SECOND = 1e9;
const NS_PER_MS = 1e6;

/** A key is read again and again for so long at the end, which is longer than any fault lasts. */
const READ_MS_MAX = 60_000;
const READ_AGAIN_MS = 100;

export interface GenerationOptions {
  /** From 0 on. */
  readonly index: number;
  readonly clients: readonly Client[];
  readonly loopsPerClient: number;
  /** Indexes of its keys. */
  readonly keys: readonly number[];
  /** Operations a second. */
  readonly rate: number;
  readonly seed: number;
  /** Its file. */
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

  /** Runs until it is stopped and all is answered; then reads every key. Gives how many could not be read. */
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

  /** Not counted among the load's requests, but in the history: what was acknowledged and is gone, the judge misses. */
  async #readAll(): Promise<number> {
    const requests = this.#recorded(this.#options.clients[0] as Client, 'end');
    const untilMs = performance.now() + READ_MS_MAX;
    const isRead = (read: () => Promise<unknown>): Promise<true | null> =>
      insist(() => read().then(() => true as const), untilMs, READ_AGAIN_MS);
    const reads = this.#options.keys.flatMap((key) => [
      isRead(() => requests.get(dataKey(key))),
      isRead(() => requests.get(numberKey(key))),
      isRead(async () => requests.release(await requests.lock(lockKey(key)))),
    ]);
    return (await Promise.all(reads)).filter((read) => read === null).length;
  }
}
