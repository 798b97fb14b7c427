/** The entry point `keyval/keyv`: a storage adapter for Keyv 3 to 6. */
import { EventEmitter } from 'node:events';
import { flag, OptionTable, text } from '../base/option-table.ts';
import { type ConnectionOptions, connectionKinds } from '../client/input/options.ts';
import { validateOptions } from '../client/input/request-options.ts';
import { isOutage } from '../client/requests/error-classification.ts';
import { awaitAllWrites } from '../client/requests/many-keys.ts';
import { type AnyClient, type ClusterUrl, Connection } from './connection.ts';
import { escapeName, KeySpace, normalizePrefix } from './key-space.ts';

/** The options of {@link KeyvalStore}. With a URL, it also accepts the options of `connect`. */
export interface KeyvalStoreOptions extends ConnectionOptions {
  /** The start of the store's keys. A slash is appended if it is missing. The default is `keyv/`. */
  readonly prefix?: string;
  /**
   * If false, `has` and `hasMany` report a miss during an outage instead of rejecting. Keyv 5 leaves that choice to the
   * store, and does not pass on its own `throwOnErrors`. The default is true.
   */
  readonly throwOnErrors?: boolean;
}

// biome-ignore lint/suspicious/noExplicitAny: Keyv 5 and 6 declare incompatible types for the same methods
type KeyvResult = any;

const ADAPTER = 'KeyvalStore';
const table = new OptionTable<KeyvalStoreOptions>(ADAPTER, { prefix: text, throwOnErrors: flag, ...connectionKinds });

/**
 * Stores the entries of one Keyv instance. Keyv 6 converts its expiry times to the TTLs that this class takes. It does so
 * only for a store whose methods are `async` functions.
 * @example
 * ```ts
 * const cache = new Keyv(new KeyvalStore(kv), { namespace: 'users' });
 * await cache.set('ada', { admin: true }, 60_000);
 * ```
 */
export class KeyvalStore extends EventEmitter<Record<never, never>> {
  /** Keyv 5 offers `iterator()` only for the dialects on a fixed list, and uses the dialect for nothing else. */
  readonly opts: Record<string, unknown> = { dialect: 'redis' };
  /**
   * @internal Keyv 3 and 4 take their first argument for options. Without this property, `new Keyv(store)` would
   * silently keep its entries in a Map.
   */
  readonly store: unknown = this;
  readonly #connection: Connection;
  readonly #prefix: string;
  readonly #throwsOnOutage: boolean;
  #namespace: string | undefined = undefined;
  #isKeyv6 = false;

  /**
   * @param target A client, or the URL of a cluster to which the store connects on first use.
   * @throws KeyvalError KV_USAGE if an argument is invalid.
   */
  constructor(target: AnyClient | ClusterUrl, options: KeyvalStoreOptions = {}) {
    super();
    validateOptions(table, options);
    this.#connection = new Connection(ADAPTER, target, options);
    this.#prefix = normalizePrefix(ADAPTER, options.prefix ?? 'keyv/');
    this.#throwsOnOutage = options.throwOnErrors ?? true;
  }

  /** The namespace of the entries, which Keyv sets. */
  get namespace(): string | undefined {
    return this.#namespace;
  }

  // An own property would replace the default namespace of Keyv 3 and 4.
  set namespace(namespace: string | undefined) {
    this.#namespace = namespace;
  }

  /** @internal Only Keyv 6 reads this property when it adopts a store, which tells `deleteMany` what to return. */
  get capabilities(): undefined {
    this.#isKeyv6 = true;
    return undefined;
  }

  /** The keys of the current namespace. Its colons are escaped, so that `a` does not include `a:b`. */
  get #keys(): KeySpace {
    return new KeySpace(`${this.#prefix}${escapeName(String(this.namespace ?? '')).replaceAll(':', '%3A')}:`);
  }

  async #read(key: string): Promise<unknown> {
    return this.#keys.read(await this.#connection.open(), key);
  }

  /**
   * Reports a failed read to Keyv 5, which emits the errors of writes itself but leaves those of reads to the store.
   * Returns false if no Keyv 5 is listening.
   */
  #reportToKeyv5(error: unknown): boolean {
    const emitter = this as EventEmitter;
    return !this.#isKeyv6 && emitter.listenerCount('error') > 0 && emitter.emit('error', error);
  }

  /** Returns the serialized entry, or undefined if there is none. */
  async get(key: string): Promise<KeyvResult> {
    return this.#read(key).catch((error: unknown) => {
      this.#reportToKeyv5(error);
      throw error;
    });
  }

  /** Returns the result of `get` for each key. */
  async getMany(keys: string[]): Promise<KeyvResult[]> {
    return Promise.all(keys.map((key) => this.#read(key))).catch((error: unknown) => {
      // Keyv 5 turns a failed `get` into a miss, but expects the store to do that for `getMany`.
      if (this.#reportToKeyv5(error) && isOutage(error)) return keys.map(() => undefined);
      throw error;
    });
  }

  /** Returns true if the entry exists. */
  async has(key: string): Promise<boolean> {
    return (await this.hasMany([key]))[0] as boolean;
  }

  /** Returns the result of `has` for each key. */
  async hasMany(keys: string[]): Promise<boolean[]> {
    return Promise.all(keys.map(async (key) => (await this.#read(key)) !== undefined)).catch((error: unknown) => {
      this.#reportToKeyv5(error);
      if (this.#throwsOnOutage || !isOutage(error)) throw error;
      return keys.map(() => false);
    });
  }

  /**
   * Stores an entry for `ttl` milliseconds. It is permanent if `ttl` is 0 or not a finite number.
   * @throws KeyvalError KV_USAGE if Keyv's serializer is disabled and the value cannot be cloned.
   */
  async set(key: string, value: unknown, ttl?: number): Promise<boolean> {
    const ttlMs = ttl && Number.isFinite(ttl) ? ttl : Number.POSITIVE_INFINITY;
    await this.#keys.write(await this.#connection.open(), key, value, ttlMs);
    return true;
  }

  /** Stores several entries, not atomically, and returns true for each. */
  async setMany(entries: { key: string; value: unknown; ttl?: number }[]): Promise<KeyvResult> {
    return awaitAllWrites(entries.map(({ key, value, ttl }) => this.set(key, value, ttl)));
  }

  /** Deletes an entry, and returns true if it existed. */
  async delete(key: string): Promise<boolean> {
    const stored = this.#keys.keyOf(key);
    return (await this.#connection.open()).delete(stored);
  }

  /** Deletes several entries. Keyv 6 gets whether each of them existed, and Keyv 5 whether all of them did. */
  async deleteMany(keys: string[]): Promise<KeyvResult> {
    const existed = await awaitAllWrites(keys.map((key) => this.delete(key)));
    return this.#isKeyv6 ? existed : existed.every(Boolean);
  }

  /** Deletes the entries of the current namespace. */
  async clear(): Promise<void> {
    await this.#keys.clear(await this.#connection.open());
  }

  /** Yields the keys and serialized entries of the current namespace. */
  async *iterator(): AsyncGenerator<[string, string], void> {
    for await (const [key, value] of this.#keys.entries(await this.#connection.open())) yield [key, value as string];
  }

  /** Closes the client if the store opened it from a URL. */
  async disconnect(): Promise<void> {
    await this.#connection.close();
  }
}
