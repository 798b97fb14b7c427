/** The entry point `keyval/unstorage`: a driver for unstorage. */
import type { Driver, StorageValue, WatchCallback } from 'unstorage';
import { anything, describeValue, OptionTable, text } from '../base/option-table.ts';
import type { TextView } from '../client/client.ts';
import { type ConnectionOptions, connectionKinds } from '../client/input/options.ts';
import { validateOptions } from '../client/input/request-options.ts';
import type { Watch } from '../client/watch/watch.ts';
import { type KeyvalError, usage } from '../errors.ts';
import { type AnyClient, type ClusterUrl, Connection } from './connection.ts';
import { KeyChanges } from './key-changes.ts';
import { KeySpace, normalizePrefix, toNumber } from './key-space.ts';

/**
 * The options of the driver. Exactly one of `client` and `url` is required. With `url`, the driver also accepts the
 * options of `connect`.
 */
export interface KeyvalDriverOptions extends ConnectionOptions {
  /** A client from `connect`, which the driver never closes. */
  readonly client?: AnyClient;
  /** The URL of a cluster, to which the driver connects on first use. */
  readonly url?: ClusterUrl;
  /** The start of the driver's keys. A slash is appended if it is missing. The default is `unstorage/`. */
  readonly prefix?: string;
  /** The name that unstorage's own drivers have for `prefix`. An empty `base` selects the default. */
  readonly base?: string;
  /** Ignored. Nitro and Nuxt pass the driver's module name along with its options. */
  readonly driver?: string;
  /** The TTL of items that are set without one, in seconds as everywhere in unstorage. By default, there is none. */
  readonly ttl?: number;
  /** Receives an error that ends a running watch or that a watch callback throws. The default emits a process warning. */
  readonly onError?: (error: Error) => void;
}

const ADAPTER = 'the unstorage driver';
const table = new OptionTable<KeyvalDriverOptions>(ADAPTER, {
  client: anything,
  url: anything,
  prefix: text,
  base: text,
  driver: anything,
  ttl: { words: 'a number of seconds, at least 0', accepts: (value) => !value || toNumber(value) >= 0 },
  onError: { words: 'a function', accepts: (value) => typeof value === 'function' },
  ...connectionKinds,
});

/**
 * Creates an unstorage driver. Its `watch` reports the changes of all clients. Binary values are stored in unstorage's
 * own Base64 format.
 * @throws KeyvalError KV_USAGE if an option is invalid.
 * @example
 * ```ts
 * const storage = createStorage({ driver: keyvalDriver({ client: kv }) });
 * await storage.setItem('users:ada', { admin: true }, { ttl: 60 });
 * ```
 */
export default function keyvalDriver(options: KeyvalDriverOptions): Driver {
  validateOptions(table, options);
  const target = options?.client ?? options?.url;
  if (target === undefined || (options.client !== undefined && options.url !== undefined))
    throw usage(`${ADAPTER} requires exactly one of client and url, as in { client: kv }`);
  if (options.base && options.prefix !== undefined)
    throw usage(`${ADAPTER}: base and prefix mean the same; pass only one of them`);
  const connection = new Connection(ADAPTER, target, options);
  const keys = new KeySpace(normalizePrefix(ADAPTER, options.prefix ?? (options.base || 'unstorage/')));
  const onError = options.onError ?? ((error: Error): void => process.emitWarning(error));
  const watches = new Set<Watch>();
  let disposals = 0;
  const read = async (key: string): Promise<unknown> => keys.read(await connection.open(), key);
  const write = async (key: string, value: unknown, itemOptions?: { ttl?: unknown }): Promise<void> => {
    const ttlMs = ttlMsOf(itemOptions?.ttl ?? options.ttl);
    await keys.write(await connection.open(), key, value, ttlMs);
  };

  return {
    name: 'keyval',
    flags: { ttl: true },
    getItem: async (key) => ((await read(key)) ?? null) as StorageValue,
    hasItem: async (key) => (await read(key)) !== undefined,
    setItem: write,
    setItemRaw: (key, value, itemOptions) => write(key, encodeBytes(value), itemOptions),
    async removeItem(key) {
      await (await connection.open()).delete(keys.keyOf(key));
    },
    async getMeta(key) {
      const entry = await (await connection.open()).getEntry(keys.keyOf(key));
      return entry?.ttlMs ? { ttl: entry.ttlMs / 1000 } : null;
    },
    getKeys: async (base) => Array.fromAsync(keys.names(await connection.open(), base)),
    clear: async (base) => keys.clear(await connection.open(), base),
    async watch(callback) {
      const disposalsAtStart = disposals;
      const kv = await connection.open();
      if (disposals !== disposalsAtStart) return () => undefined;
      const watch = kv.watch({ prefix: keys.prefix, values: false });
      watches.add(watch);
      await followWatch(watch, kv, keys, callback, onError, () => watches.delete(watch));
      return () => watch.close();
    },
    async dispose() {
      disposals += 1;
      await Promise.all([...watches].map((watch) => watch.close()));
      await connection.close();
    },
  };
}

/** Converts unstorage's `ttl`, where 0 and other falsy values mean that the item does not expire. */
function ttlMsOf(ttl: unknown): number {
  const seconds = toNumber(ttl || 0);
  if (Number.isNaN(seconds)) throw usage(`ttl must be a number of seconds, got ${describeValue(ttl)}`);
  return seconds * 1000 || Number.POSITIVE_INFINITY;
}

/** Converts bytes to the text that unstorage's `getItemRaw` decodes. Other values are returned unchanged. */
function encodeBytes(value: unknown): unknown {
  const bytes = value instanceof ArrayBuffer ? new Uint8Array(value) : value;
  return bytes instanceof Uint8Array ? `base64:${Buffer.from(bytes).toString('base64')}` : value;
}

/**
 * Reports the changes of a watch to `callback` until the watch ends. Resolves as soon as every later change will be
 * reported, and rejects if the watch cannot start.
 */
function followWatch(
  watch: Watch,
  kv: TextView,
  keys: KeySpace,
  callback: WatchCallback,
  onError: (error: Error) => void,
  onEnd: () => void,
): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const changes = new KeyChanges();
  let hasStarted = false;
  const report = async (event: 'update' | 'remove', name: string): Promise<void> => callback(event, name);
  /** The names of the shortened keys, which cannot be read any more when a key has been removed. */
  const longNames = new Map<string, string>();
  const findLongName = async (key: string): Promise<string | null> => {
    const name = longNames.get(key) ?? (await keys.findName(kv, key).catch((error: Error) => void onError(error)));
    if (name) longNames.set(key, name);
    return name ?? null;
  };
  const follow = async (): Promise<void> => {
    for await (const update of watch) {
      for (const { type, key } of update.type === 'changes' ? update.events : []) {
        if (type === 'put' && keys.isShortened(key)) await findLongName(key);
      }
      for (const [event, key] of changes.apply(update)) {
        const name = keys.isShortened(key) ? await findLongName(key) : keys.nameOf(key);
        if (event === 'remove') longNames.delete(key);
        if (name !== null) report(event, name).catch(onError);
      }
      if (update.type !== 'synced') continue;
      hasStarted = true;
      resolve();
    }
  };
  const onFailure = (error: KeyvalError): void => {
    if (!hasStarted) reject(error);
    else if (error.code !== 'KV_CLOSED') onError(error);
  };
  void follow().then(resolve, onFailure).finally(onEnd);
  return promise;
}
