/**
 * The load of the sick scenario: 200 calls a second, whether or not earlier calls have returned, and one held lock in
 * each partition. Half of the calls are puts of new keys, a quarter read them, and a quarter acquire and release a
 * lock.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { forEachItem, runLoops } from '../../load.ts';
import { Pacer } from '../../loadgen/pacer.ts';
import { until } from '../../until.ts';
import { DEADLINE_MS } from '../client.ts';
import type { Call } from './judge.ts';
import type { SystemClient } from './system.ts';

const CALLS_PER_SECOND = 200;
const KINDS = ['put', 'get', 'put', 'lock'] as const;
const VALUE_BYTES = 100;
const WARM_UP = { loops: 8, count: 4000 };
const VERIFY_LOOPS = 64;
const NS_PER_MS = 1e6;

export class SteadyLoad {
  readonly #client: SystemClient;
  /** The keys of the acknowledged puts, by partition. */
  readonly #written: string[][];
  readonly #lostKeys: Set<string> = new Set();
  #locks: (() => boolean)[] = [];
  #calls = 0;

  constructor(client: SystemClient) {
    this.#client = client;
    this.#written = client.prefixes.map(() => []);
  }

  async acquireLocks(): Promise<void> {
    this.#locks = await Promise.all(this.#client.prefixes.map((prefix) => this.#client.hold(`${prefix}/held`)));
  }

  /** Makes a burst of calls, so that compilation does not inflate the healthy latency. */
  async warmUp(): Promise<void> {
    await runLoops(WARM_UP, () => this.#next().reply);
  }

  get lostLocks(): number {
    return this.#locks.filter((isHeld) => !isHeld()).length;
  }

  /** Starts calls until `end` settles, and returns them. A call that outlives its deadline after that has failed. */
  async runUntil(end: Promise<unknown>): Promise<Call[]> {
    let isOver = false;
    void Promise.allSettled([end]).then(() => {
      isOver = true;
    });
    const originMs = performance.now();
    const nowMs = (): number => performance.now() - originMs;
    const pacer = new Pacer({
      firstNs: 0,
      intervalNs: (1000 * NS_PER_MS) / CALLS_PER_SECOND,
      nowNs: () => nowMs() * NS_PER_MS,
      after: (delayMs, callback) => setTimeout(callback, delayMs),
      isStopped: () => isOver,
    });
    const calls: Call[] = [];
    const replies: Promise<void>[] = [];
    while (!isOver) {
      const startMs = (await pacer.turn()) / NS_PER_MS;
      const { kind, partition, reply } = this.#next();
      const index = calls.push({ kind, partition, startMs, endMs: Infinity, error: 'without a reply' }) - 1;
      const record = (error: string | null): void => {
        calls[index] = { kind, partition, startMs, endMs: nowMs(), error };
      };
      replies.push(
        reply.then(
          () => record(null),
          (error) => record(`${error.code ?? error.message}`),
        ),
      );
    }
    await Promise.race([Promise.all(replies), delay(DEADLINE_MS, null, { ref: false })]);
    return [...calls];
  }

  /** Reads all acknowledged puts, and counts those that were missing now or earlier. Throws if reads keep failing. */
  async countLostWrites(): Promise<number> {
    await forEachItem(this.#written.flat(), VERIFY_LOOPS, (key) =>
      until(
        () =>
          this.#verify(key).then(
            () => true,
            () => false,
          ),
        { goal: `${key} can be read after the repair`, intervalMs: 250, timeoutMs: 60_000 },
      ),
    );
    return this.#lostKeys.size;
  }

  #next(): Pick<Call, 'kind' | 'partition'> & { reply: Promise<unknown> } {
    const client = this.#client;
    const { length } = client.prefixes;
    const index = this.#calls++;
    const step = index % KINDS.length;
    const kind = KINDS[step] as Call['kind'];
    // The offset spreads the calls of each partition evenly over time.
    const partition = Math.floor((index + step * length) / KINDS.length) % length;
    const key = `${client.prefixes[partition]}/${index}`;
    const written = this.#written[partition] as string[];
    const latest = written.at(-1);
    const send = {
      put: () => client.put(key, key.padEnd(VALUE_BYTES)).then(() => written.push(key)),
      get: () => (latest === undefined ? client.get(key) : this.#verify(latest)),
      lock: () => client.lockAndRelease(key),
    };
    return { kind, partition, reply: send[kind]() };
  }

  async #verify(key: string): Promise<void> {
    if ((await this.#client.get(key)) !== key.padEnd(VALUE_BYTES)) this.#lostKeys.add(key);
  }
}
