/**
 * Fills a simulated cluster with keys that are written once and verified later: a few small ones in every partition,
 * and enough large ones to reach the memory limit.
 */
import { KeyvalError } from '../../../src/errors.ts';
import type { SideClient } from './side-client.ts';

const RESIDENTS_PER_PARTITION = 40;
/** While memory is free, each round writes about this many bytes, and at least one value per partition. */
const FILL_ROUND_BYTES = 80_000;
const FILL_PAUSE_MS = 60;
/** A full cluster is topped up this often, because other clients keep freeing memory. */
const TOP_UP_MS = 1500;
const RETRY_MS = 500;
const TIMEOUT = { timeoutMs: 30_000 } as const;

export class Ballast {
  readonly #side: SideClient;
  /** The length of each key's acknowledged value. */
  readonly #written: Map<string, number> = new Map();
  #count = 0;
  #isFilling = false;

  constructor(side: SideClient) {
    this.#side = side;
  }

  addResidents(): void {
    const wanted = RESIDENTS_PER_PARTITION * this.#side.load.cluster.settings.partitions;
    this.#side.repeat('residents', async () => {
      await this.#side.sleep(RETRY_MS);
      await Promise.all(Array.from({ length: wanted - this.#written.size }, () => this.#put(16)));
      return this.#written.size < wanted;
    });
  }

  /** Writes values of up to `valueBytes` until the cluster rejects them, and keeps it full until `stopFilling` is called. */
  fill(valueBytes: number): void {
    const side = this.#side;
    const { partitions } = side.load.cluster.settings;
    const count = Math.max(partitions, Math.floor(FILL_ROUND_BYTES / valueBytes));
    this.#isFilling = true;
    side.repeat('ballast', async () => {
      const length = Math.ceil(valueBytes * (0.5 + side.random.float() / 2));
      const errors = await Promise.all(Array.from({ length: count }, () => this.#put(length)));
      if (errors.includes('KV_OUT_OF_MEMORY')) side.load.counters.count('fullRejections');
      await side.sleep(errors.includes(null) ? FILL_PAUSE_MS : TOP_UP_MS);
      return this.#isFilling;
    });
  }

  stopFilling(): void {
    this.#isFilling = false;
  }

  /** Returns the error code, or null if the write was acknowledged. */
  async #put(length: number): Promise<string | null> {
    const side = this.#side;
    this.#count += 1;
    const key = side.keyIn(this.#count, `ballast${this.#count}`);
    const result = await side.attempt('ballast', side.client.put(key, valueFor(key, length)));
    if (result instanceof KeyvalError) return result.code;
    this.#written.set(key, length);
    return null;
  }

  /**
   * Checks that reads, locks and deletes work, however full the cluster is. Keys of a partition that was lost within the rules may be
   * missing. @throws Error if a request fails or a key has the wrong value
   */
  async verifyAndDelete(): Promise<void> {
    const { client, load } = this.#side;
    const written = [...this.#written];
    await Promise.all(
      written.map(async ([key, length]) => {
        const value = await client.get(key, TIMEOUT);
        if (value !== valueFor(key, length) && load.names.isCurrent(key))
          throw new Error(`the acknowledged key '${key}' is ${value === null ? 'missing' : 'changed'}`);
      }),
    );
    for (let partition = 0; partition < load.cluster.settings.partitions; partition += 1)
      await client.withLock(
        this.#side.keyIn(partition, 'lock'),
        { ...TIMEOUT, waitMs: TIMEOUT.timeoutMs },
        () => undefined,
      );
    await Promise.all(written.map(([key]) => client.delete(key, TIMEOUT)));
  }
}

function valueFor(key: string, length: number): string {
  return key.padEnd(length, '.');
}
