/**
 * The background load of simulation runs that combine several conditions, such as full memory and store outages: keys
 * that fill the memory ("ballast"), many short-lived keys ("churn"), and clients that compete for a key or lock.
 */
import { KeyvalError } from '../../../src/errors.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import type { RejectionWatch } from './rejection-watch.ts';
import type { SideClient } from './side-client.ts';

const RESIDENTS_PER_PARTITION = 40;
/**
 * The memory is filled in rounds of concurrent writes. Each round writes about this many bytes, but at least as many
 * values as there are partitions.
 */
const FILL_ROUND_BYTES = 80_000;
const FILL_PAUSE_MS = 60;
/** The interval between further writes once memory is full. They are needed because other clients free memory. */
const TOP_UP_MS = 1500;
const RETRY_MS = 500;
/** The share of the memory limit that `fillTo` writes in each round, summed over all partitions. */
const SHARE_PER_ROUND = 0.015;
const DAY_MS = 86_400_000;
const TIMEOUT = { timeoutMs: 30_000 } as const;

/**
 * Fills a simulated cluster with keys that are written once and verified later: a few small ones in every partition,
 * and enough large ones to reach the memory limit.
 */
export class Ballast {
  readonly #side: SideClient;
  readonly #name: string;
  /** For each key whose write was acknowledged, the length of its value. */
  readonly #written: Map<string, number> = new Map();
  #count = 0;
  #isFilling = false;

  /** @param name The start of the keys' names. */
  constructor(side: SideClient, name = 'ballast') {
    this.#side = side;
    this.#name = name;
  }

  addResidents(): void {
    const wanted = RESIDENTS_PER_PARTITION * this.#side.load.cluster.settings.partitions;
    this.#side.repeat('residents', async () => {
      await this.#side.sleep(RETRY_MS);
      await Promise.all(Array.from({ length: wanted - this.#written.size }, () => this.#put(16)));
      return this.#written.size < wanted;
    });
  }

  /**
   * Writes values of up to `valueBytes` until the cluster is out of memory, and keeps the memory full until
   * `stopFilling` is called.
   */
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

  /** Writes evictable keys to all partitions until a node uses `share` of its memory limit, or a write fails. */
  async fillTo(share: number): Promise<void> {
    const { cluster } = this.#side.load;
    const { partitions, memoryBytesMax } = cluster.settings;
    const length = Math.ceil((SHARE_PER_ROUND * memoryBytesMax) / partitions);
    while (cluster.seats.every(({ node }) => (node?.context.memory.chargedBytes ?? 0) < share * memoryBytesMax)) {
      const errors = await Promise.all(Array.from({ length: partitions }, () => this.#put(length, { ttlMs: DAY_MS })));
      if (errors.some((error) => error !== null)) return;
      await this.#side.sleep(FILL_PAUSE_MS);
    }
  }

  /** Writes a new key with a value of `length` bytes. Returns the error code, or null if the write was acknowledged. */
  async #put(length: number, options: { readonly ttlMs?: number } = {}): Promise<string | null> {
    const side = this.#side;
    this.#count += 1;
    const key = side.keyIn(this.#count, `${this.#name}${this.#count}`);
    const result = await side.attempt('ballast', side.client.put(key, valueFor(key, length), options));
    if (result instanceof KeyvalError) return result.code;
    this.#written.set(key, length);
    return null;
  }

  /**
   * Checks that reads, locks and deletes work even at the memory limit. A key may be missing only if its partition has
   * had a data loss that the design permits.
   * @throws Error if a request fails or a key has the wrong value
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
      await client.lock(
        this.#side.keyIn(partition, 'lock'),
        { ...TIMEOUT, waitMs: TIMEOUT.timeoutMs },
        () => undefined,
      );
    await Promise.all(written.map(([key]) => client.delete(key, TIMEOUT)));
    for (const [key] of written) this.#written.delete(key);
  }
}

function valueFor(key: string, length: number): string {
  return key.padEnd(length, '.');
}

// The code below writes short-lived keys with long names. While the durable store is unavailable, a node must remember
// each expired key in a bounded list of pending changes, and these keys overflow that list within seconds (S4).

const ROUND_MS = 200;
const TTL_MS = 100;
/**
 * The total size of the key names that expire per second, as a fraction of the node's memory limit. It is chosen to
 * overflow the node's list of changes that are not yet in the durable store, which may use 1/32 of that limit.
 */
const SHARE_PER_SECOND: number = 1 / 48;

/** Starts writing short-lived keys continuously, and returns a function that stops the writes. */
export function startChurn(side: SideClient): () => void {
  const { partitions, memoryBytesMax } = side.load.cluster.settings;
  const nameBytes = Math.floor((memoryBytesMax * SHARE_PER_SECOND * ROUND_MS) / 1000 / partitions);
  let count = 0;
  let isOn = true;
  side.repeat('churn', async () => {
    for (let partition = 0; partition < partitions; partition += 1) {
      count += 1;
      const key = side.keyIn(partition, `churn${count}`.padEnd(nameBytes, '_'));
      void side.attempt('churn', side.client.put(key, '1', { ttlMs: TTL_MS, timeoutMs: 5 * ROUND_MS }));
    }
    await side.sleep(ROUND_MS);
    return isOn;
  });
  return () => {
    isOn = false;
  };
}

const QUIET_MS: readonly number[] = [100, 400, 1200];

/**
 * Runs two simulated clients that compete for one key or lock at a time, to detect requests that take effect although
 * they were rejected. After each rejection the winner frees the key or lock, so an erroneous retry of the rejected
 * request would succeed. The loser then stays idle for a while, because a newer write from it would make the primary
 * ignore such a retry and so hide the bug.
 */
export function startContenders(owner: SideClient, rival: SideClient, watch: RejectionWatch): void {
  let round = 0;
  rival.repeat('contender', async () => {
    round += 1;
    const key = rival.keyIn(rival.random.below(rival.load.cluster.settings.partitions), `contended${round}`);
    await (chance(rival.random, 0.5) ? competeForKey : competeForLock)(key, owner, rival, watch);
    await rival.sleep(pick(rival.random, QUIET_MS));
    return true;
  });
}

async function competeForKey(key: string, owner: SideClient, rival: SideClient, watch: RejectionWatch): Promise<void> {
  await owner.attempt('contend', owner.client.put(key, 'owner'));
  const result = await rival.attempt('contend', rival.client.cas(key, 0n, 'rival'));
  if (result instanceof KeyvalError ? result.outcome === 'not-done' : !result.ok) watch.writeRejected(key, 'rival');
  await owner.attempt('contend', owner.client.delete(key));
}

async function competeForLock(key: string, owner: SideClient, rival: SideClient, watch: RejectionWatch): Promise<void> {
  const held = await owner.attempt('contend', owner.client.tryLock(key));
  const second = await rival.attempt('contend', rival.client.tryLock(key));
  if (second === null) watch.lockRejected(key, rival.name);
  for (const lock of [held, second])
    if (lock !== null && !(lock instanceof KeyvalError)) await owner.attempt('contend', lock.release());
}
