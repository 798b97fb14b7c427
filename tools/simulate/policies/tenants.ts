/** The clients that write to the prefixes with policies. Each function returns one step of a client's loop. */
import { KeyvalError } from '../../../src/errors.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import type { RejectionWatch } from '../combined/rejection-watch.ts';
import type { SideClient } from '../combined/side-client.ts';

export type Step = () => Promise<unknown>;

/** A value of this size is uploaded in chunks. */
export const UPLOAD_BYTES = 70_000;
const DAY_MS = 86_400_000;
const FLOOD_KEYS = 150;
const FLOOD_WRITES = 4;
const FLOOD_BYTES: readonly number[] = [100, 8000, 20_000, 30_000, 40_000, 40_000, 50_000, UPLOAD_BYTES];
/** A flood slows down after this many steps, which have written about 2 MiB. */
const FAST_STEPS = 16;

/** A client that writes unique values, and reports those that were rejected. */
export class Tenant {
  /** Every key that may hold one of this client's values. */
  readonly keys: Set<string> = new Set();
  readonly side: SideClient;
  readonly #rejections: RejectionWatch;
  /** False in a cluster with a memory limit, which is too small for a flood. */
  readonly #mayBeLarge: boolean;
  #written = 0;

  constructor(side: SideClient, rejections: RejectionWatch) {
    this.side = side;
    this.#rejections = rejections;
    this.#mayBeLarge = side.load.cluster.settings.memoryBytesMax === 0;
  }

  /** Writes more than a small quota holds to `prefix`. `cacheShare` of the writes have a TTL. */
  flood(prefix: string, cacheShare: number): Step {
    const { random, client } = this.side;
    let steps = 0;
    const write = (): Promise<unknown> => {
      const key = `${prefix}flood${random.below(FLOOD_KEYS)}`;
      const ttlMs = chance(random, cacheShare) ? pick(random, [3000, DAY_MS, DAY_MS, DAY_MS]) : undefined;
      if (chance(random, 0.05)) return this.side.attempt('tenant', client.delete(key));
      if (chance(random, 0.05)) return this.side.attempt('tenant', client.expire(key, ttlMs ?? Infinity));
      const bytes = pick(random, FLOOD_BYTES);
      if (bytes < UPLOAD_BYTES && chance(random, 0.2)) return this.#transact([key], bytes, ttlMs);
      return this.put(key, bytes, ttlMs);
    };
    return async () => {
      steps += 1;
      await Promise.all(Array.from({ length: FLOOD_WRITES }, write));
      await this.side.sleep(steps < FAST_STEPS ? 40 : 500);
    };
  }

  /** Writes small evictable keys, which no other prefix's quota may evict. */
  neighbor(keys: readonly string[]): Step {
    return async () => {
      await this.put(pick(this.side.random, keys), this.side.random.below(500), DAY_MS);
      await this.side.sleep(100);
    };
  }

  /** Changes a few keys under `prefixes` with every kind of write, including those that fail or change nothing. */
  editor(prefixes: readonly string[]): Step {
    const { side } = this;
    const { random, client } = side;
    const attempt = (request: Promise<unknown>): Promise<unknown> => side.attempt('tenant', request);
    const edits: ((key: string, prefix: string) => Promise<unknown>)[] = [
      (key) => this.put(key, random.below(200)),
      (key) => this.put(key, random.below(200)),
      (key) => Promise.all([this.put(key, 0), this.put(key, 0), this.put(key, 0)]),
      (key) => this.put(key, chance(random, 0.2) ? UPLOAD_BYTES : 3000),
      (key) => this.put(key, 0, pick(random, [200, DAY_MS])),
      (key) => {
        this.keys.add(key);
        const value = this.#pad('unchanged', pick(random, [0, 0, 3000, UPLOAD_BYTES]));
        return attempt(client.put(key, value)).then(() => attempt(client.put(key, value)));
      },
      (key) => attempt(client.delete(key)),
      (key) => attempt(client.cas(key, 0n, this.#valueFor(key, 0))),
      (key) => attempt(client.expire(key, pick(random, [200, DAY_MS, Infinity]))),
      (key, prefix) => this.#transact(prefix.includes('}') ? [`${prefix}a`, `${prefix}b`] : [key], 0),
      (_, prefix) => attempt(client.incr(`${prefix}counter`)),
    ];
    return async () => {
      const prefix = pick(random, prefixes);
      await pick(random, edits)(`${prefix}${pick(random, ['a', 'b'])}`, prefix);
      await side.sleep(random.float() * 150);
    };
  }

  async put(key: string, bytes: number, ttlMs?: number): Promise<void> {
    const value = this.#valueFor(key, bytes);
    await this.#watch([key], value, this.side.client.put(key, value, ttlMs === undefined ? {} : { ttlMs }));
  }

  async #transact(keys: readonly string[], bytes: number, ttlMs?: number): Promise<void> {
    const value = this.#valueFor(keys[0] as string, bytes);
    const puts = keys.map((key) => ({ put: key, value, ...(ttlMs !== undefined && { ttlMs }) }));
    await this.#watch(keys, value, this.side.client.atomic(puts));
  }

  async #watch(keys: readonly string[], value: string, write: Promise<unknown>): Promise<void> {
    const result = await this.side.attempt('tenant', write);
    if (result instanceof KeyvalError && result.outcome === 'not-done')
      for (const key of keys) this.#rejections.writeRejected(key, value);
  }

  #valueFor(key: string, bytes: number): string {
    this.keys.add(key);
    this.#written += 1;
    return this.#pad(`${this.side.name}-${this.#written}`, bytes);
  }

  #pad(text: string, bytes: number): string {
    return text.padEnd(this.#mayBeLarge ? bytes : Math.min(bytes, 200), '.');
  }
}
