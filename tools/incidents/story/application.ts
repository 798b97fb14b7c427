/** The client of a story. It fills the cluster, holds locks and writes steadily, and counts the harm that it sees. */
import { hashSlot, partitionOfSlot } from '../../../src/base/hash-slot.ts';
import { Prng } from '../../../src/base/prng.ts';
import type { Client } from '../../../src/client/client.ts';
import { shareOf } from './normal.ts';
import type { Stage } from './stage.ts';
import type { Story } from './story.ts';

/** Few, large values make a story cheap. A log does not retain a buffer of this size, which would distort the usage. */
const VALUE_BYTES = 20_000;
/** Values are cut from this random text, so that compression does not hide their copies. */
const VALUE_TEXT = ((): string => {
  const random = new Prng(1);
  return Buffer.from(Uint32Array.from({ length: 2 ** 16 }, () => random.u32()).buffer).toString('base64');
})();
/** A full cache is offered this share of its limit, which is above the threshold of eviction. */
const FULL_CACHE_SHARE = 0.92;
const FILL_ROUNDS = 3;
const FILL_BATCH = 8;
/** The time after which the nodes have applied the last writes and measured their memory. */
const MEASURED_AFTER_MS = 300;
const TTL_MS = 3_600_000;
/** Every partition has equally many locks, so that the harm does not depend on which partitions an incident affects. */
const LOCKS_MIN = 8;
export const WRITES_PER_SECOND = 4;
const WRITE_INTERVAL_MS = 1000 / WRITES_PER_SECOND;
const OVERDUE_MS = 1000;

/** Returns a hash tag for each partition. With these, a few keys spread as evenly as millions do in production. */
export function tagsOf(partitions: number): string[] {
  const tags = new Map<number, string>();
  for (let number = 0; tags.size < partitions; number += 1) {
    const tag = Buffer.from(`{${number}}`);
    tags.set(partitionOfSlot(hashSlot(tag, 0, tag.length), partitions), tag.toString());
  }
  return Array.from({ length: partitions }, (_, partition) => tags.get(partition) as string);
}

export class Application {
  readonly client: Client;
  /** The number of failed calls, by error code. */
  readonly errors: Map<string, number> = new Map();
  failedCalls = 0;
  /** The number of times that a counter had forgotten an acknowledged increment. */
  lostWrites = 0;
  longestWaitMs = 0;
  readonly #stage: Stage;
  readonly #story: Story;
  readonly #tags: readonly string[];
  readonly #locks: { readonly held: boolean }[] = [];
  /** The last acknowledged value of each partition's counter. */
  readonly #counters: Map<string, number> = new Map();
  /** The writes in flight, oldest first. */
  readonly #pending: Set<{ readonly startMs: number }> = new Set();
  #values = 0;

  constructor(stage: Stage, story: Story) {
    this.#stage = stage;
    this.#story = story;
    this.#tags = tagsOf(story.partitions);
    this.client = stage.cluster.addClient().client;
  }

  get lostLocks(): number {
    return this.#locks.filter(({ held }) => !held).length;
  }

  get hasOverdueWrite(): boolean {
    const [oldest] = this.#pending;
    return oldest !== undefined && this.#stage.world.nowMs - oldest.startMs > OVERDUE_MS;
  }

  /** Takes the locks, fills the cluster and starts the steady writes. Rejects if a call fails before those. */
  async start(): Promise<void> {
    const { eviction } = this.#story;
    if (eviction !== 'none') await this.client.admin().changeSettings({ eviction });
    await Promise.all(this.#tags.map((tag) => this.client.incr(`${tag}counter`)));
    const lockKeys = Array.from(
      { length: Math.max(LOCKS_MIN, this.#tags.length) },
      (_, index) => `${this.#tags[index % this.#tags.length]}lock ${index}`,
    );
    await Promise.all(lockKeys.map((key) => this.#holdLock(key)));
    await this.#fill();
    void this.#writeSteadily();
  }

  async #holdLock(key: string): Promise<void> {
    const lock = await this.client.lock(key);
    lock.on('lost', () => this.#stage.note(`the client loses '${key}'`));
    this.#locks.push(lock);
  }

  async #fill(): Promise<void> {
    const { memory, eviction, prefixes = [''] } = this.#story;
    const options = eviction === 'none' ? {} : { ttlMs: TTL_MS };
    const put = (): Promise<unknown> => {
      const number = this.#values++;
      const offset = (number * VALUE_BYTES) % (VALUE_TEXT.length - VALUE_BYTES);
      const prefix = prefixes[Math.floor(number / this.#tags.length) % prefixes.length];
      const key = `${prefix}${this.#tags[number % this.#tags.length]}value ${number}`;
      return this.client.put(key, VALUE_TEXT.slice(offset, offset + VALUE_BYTES), options);
    };
    for (let round = 1; round <= FILL_ROUNDS; round += 1) {
      // Only the last round aims at the target, because a key takes more memory than its value.
      const missing = this.#valuesUntil(memory === 'full' ? FULL_CACHE_SHARE : memory / 100);
      for (let left = Math.floor(missing * (round < FILL_ROUNDS ? 0.8 : 1)); left > 0; left -= FILL_BATCH)
        await Promise.all(Array.from({ length: Math.min(left, FILL_BATCH) }, put));
      await this.#stage.sleep(MEASURED_AFTER_MS);
    }
  }

  /** Estimates how many more values bring the fullest node to `share` of its limit. */
  #valuesUntil(share: number): number {
    const partitions = this.#stage.viewPartitions();
    const estimates = this.#stage.viewNodes().map((node) => {
      const hosted = partitions.filter(({ assigned }) => assigned.includes(node.name)).length / partitions.length;
      return ((share - shareOf(node)) * node.limitBytes) / (VALUE_BYTES * hosted);
    });
    return Math.min(...estimates);
  }

  /** Increments the partitions' counters in turn until the simulation ends, without waiting for replies. */
  async #writeSteadily(): Promise<never> {
    for (let turn = 0; ; turn += 1) {
      void this.#increment(`${this.#tags[turn % this.#tags.length]}counter`);
      await this.#stage.sleep(WRITE_INTERVAL_MS);
    }
  }

  async #increment(key: string): Promise<void> {
    const { world } = this.#stage;
    const write = { startMs: world.nowMs };
    this.#pending.add(write);
    try {
      // The calls of a client take effect in their order, so each reply must exceed the one before.
      const value = Number(await this.client.incr(key));
      if (value <= (this.#counters.get(key) ?? 1)) this.lostWrites += 1;
      this.#counters.set(key, value);
    } catch (error) {
      const { code = String(error) } = error as { readonly code?: string };
      this.errors.set(code, (this.errors.get(code) ?? 0) + 1);
      this.failedCalls += 1;
    }
    this.#pending.delete(write);
    this.longestWaitMs = Math.max(this.longestWaitMs, world.nowMs - write.startMs);
  }
}
