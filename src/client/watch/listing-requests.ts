/** The methods of a client that list keys and follow their changes. */
import { NO_USER } from '../../base/shares.ts';
import type { ClientCore } from '../client-core.ts';
import type { Stated } from '../input/codecs.ts';
import { rejectExtraArgument } from '../input/extra-arguments.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import * as tables from '../input/option-tables.ts';
import { type RequestOptions, validateOptions } from '../input/request-options.ts';
import { deleteListed, requireDeletablePrefix, skipEphemeralKey } from '../requests/delete-prefix.ts';
import { bytesOfPrefix } from '../requests/key-span.ts';
import { listEntries, type RangeOptions, type ScanOptions, type ScanParts } from '../requests/scan.ts';
import type { ScannedEntry } from '../requests/scan-entries.ts';
import { TransactionRequests } from '../transactions/transaction-requests.ts';
import type { StreamParts } from './feed-stream.ts';
import { Mirror } from './mirror.ts';
import { type SubscribeOptions, Subscription } from './subscription.ts';
import type { MirrorOptions, WatchOptions } from './updates.ts';
import { mirrorWatchOptions, Watch } from './watch.ts';

/** The scans, ranges, watches and subscriptions of a {@link Client}. */
export abstract class ListingRequests<V> extends TransactionRequests<V> {
  /** @internal */
  protected abstract get core(): Pick<ClientCore<V>, 'dispatcher' | 'settings' | 'watchRoutes' | 'warn'>;

  /**
   * Iterates over all keys, or those that start with `options.prefix`, in no particular order.
   *
   * Entries are fetched in pages, which contain only committed data. A key that exists during the entire scan is
   * returned exactly once, even across a failover. Use `range` if the order matters.
   * @throws KeyvalError KV_MOVED if the cluster has nodes older than protocol version 5 and a partition's primary
   *   changes after about three million of its keys were read; restart the scan.
   * @example
   * ```ts
   * for await (const { key, value } of kv.scan({ prefix: 'user:' })) console.log(key, value);
   * ```
   */
  scan<T extends V = V>(options: ScanOptions = {}): AsyncIterable<ScannedEntry<Stated<T>>> {
    return listEntries('scan', this.#scanParts(options), options) as AsyncIterable<ScannedEntry<T>>;
  }

  /**
   * Iterates in byte order over the keys that start with `prefix` and are between `from` (inclusive) and `to`
   * (exclusive). The cost is proportional to the number of keys returned.
   *
   * A range is not a snapshot. As with `scan`, a key that exists during the entire iteration is returned exactly once,
   * even across a failover.
   * @throws KeyvalError KV_USAGE if `from` is greater than `to`, or if `limit` is not a positive integer.
   * @example
   * ```ts
   * for await (const { key } of kv.range({ prefix: 'event:', reverse: true, limit: 10 })) console.log(key);
   * ```
   */
  range<T extends V = V>(options: RangeOptions = {}): AsyncIterable<ScannedEntry<Stated<T>>> {
    return listEntries('range', this.#scanParts(options), options) as AsyncIterable<ScannedEntry<T>>;
  }

  /**
   * Deletes all keys that start with `prefix`, except for ephemeral keys, and returns their number. It takes effect
   * after this client's earlier operations on those keys, and before its later ones. It is not atomic: a key that another
   * client writes while it runs may remain. `timeoutMs` applies to each request.
   * @throws KeyvalError KV_USAGE if the prefix is empty; the errors of `scan` and `delete`, after which some keys may
   *   have been deleted. It is safe to repeat the call.
   * @example
   * ```ts
   * const count = await kv.deletePrefix('cache/');
   * ```
   */
  async deletePrefix(prefix: Key, options?: RequestOptions): Promise<number> {
    requireDeletablePrefix('deletePrefix', prefix);
    validateOptions(tables.deletePrefix, options);
    return this.sweep(prefix, (key) => this.delete(key, options), options);
  }

  /** @internal Like `deletePrefix`, but `remove` deletes or spares each key. See `SweptKeys.remove`. */
  sweep(prefix: Key, remove: (key: Buffer) => Promise<boolean>, options?: RequestOptions): Promise<number> {
    const listing = { ...options, prefix: bytesOfPrefix(prefix), values: false };
    const listed = listEntries('scan', { ...this.#scanParts(listing), readFlags: this.freshReadFlags }, listing);
    const sweep = this.order.sweeps.startForPrefix(listing.prefix, (key) => remove(key).catch(skipEphemeralKey));
    return deleteListed(sweep, listed, ({ keyBytes }) => keyText(keyBytes));
  }

  #scanParts(options: ScanOptions): ScanParts<V> {
    const deadlineOf = (request: RequestOptions): number => this.deadline(request);
    const readFlags = this.readFlags(options);
    const { dispatcher, settings } = this.core;
    return { client: this, dispatcher, codec: settings.codec, failsFast: settings.failFast, readFlags, deadlineOf };
  }

  /**
   * Watches a key or a prefix. The watch first yields a `reset`, the existing keys and `synced`, and then every change.
   * It continues across failovers without a gap or a duplicate, or else yields another `reset`. Changes are in order
   * within a partition, so give keys the same `{tag}` if their order matters.
   * @throws KeyvalError KV_USAGE if an option or the cursor is invalid. {@link Watch} lists the errors of the iteration.
   * @example
   * ```ts
   * for await (const update of kv.watch({ prefix: 'cfg/' })) {
   *   if (update.type === 'reset') console.log('starting over');
   *   if (update.type === 'changes') for (const event of update.events) console.log(event.key, event.error ?? event.value);
   * }
   * ```
   */
  watch<T extends V = V>(options: WatchOptions): Watch<Stated<T>>;
  watch(options: WatchOptions, extra?: unknown): Watch<V> {
    rejectExtraArgument('watch(options)', extra, "write for await (const update of kv.watch({ prefix: 'cfg/' }))");
    return new Watch(this.#streamParts(), options);
  }

  /** @internal Like `watch`, but the nodes count it against a user's share of their limits (C32). */
  watchFor(owner: number, options: WatchOptions): Watch<V> {
    return new Watch({ ...this.#streamParts(), owner }, options);
  }

  /**
   * Subscribes to a channel, or to all channels with a prefix. Once the call has resolved, the subscription yields every
   * message that is published, once and in order per channel, even across a failover, or else it yields a `gap`.
   * @throws KeyvalError KV_USAGE if an option or the cursor is invalid; KV_FORBIDDEN if the user may not read the channel
   *   or prefix; KV_NO_QUORUM if a partition is unavailable; KV_OVERLOADED or KV_OUT_OF_MEMORY if a node cannot take
   *   another subscription; KV_VERSION if the cluster has an old member.
   * @example
   * ```ts
   * await using chat = await kv.subscribe({ prefix: 'chat/' });
   * await kv.publish('chat/lobby', 'hello');
   * for await (const update of chat) {
   *   if (update.type === 'message') console.log(update.channel, update.value);
   *   break;
   * }
   * ```
   */
  subscribe<T extends V = V>(options: SubscribeOptions): Promise<Subscription<Stated<T>>>;
  async subscribe(options: SubscribeOptions, extra?: unknown): Promise<Subscription<V>> {
    const advice = "write for await (const update of await kv.subscribe({ channel: 'news' }))";
    rejectExtraArgument('subscribe(options)', extra, advice);
    return Subscription.open(this.#streamParts(), options);
  }

  #streamParts(): StreamParts<V> {
    const { dispatcher, settings, warn } = this.core;
    const { freshReadFlags: readFlags, timeoutMs } = this;
    const { codec, startOffline } = settings;
    return {
      dispatcher,
      routes: this.core.watchRoutes(),
      codec,
      readFlags,
      owner: NO_USER,
      timeoutMs,
      startOffline,
      warn,
    };
  }

  /**
   * Returns a read-only `Map` of the keys that start with `prefix`, once it has all of them. The map follows their
   * changes until it is closed.
   * @throws KeyvalError KV_FORBIDDEN if the user may not read the prefix; KV_NO_QUORUM if a partition is unavailable;
   *   KV_OVERLOADED or KV_OUT_OF_MEMORY if a node cannot take another watch; KV_LAGGING if the keys change faster than
   *   the client can download them; KV_DEADLINE if the download exceeds `options.timeoutMs`; KV_VERSION if the cluster
   *   has an old member.
   * @example
   * ```ts
   * await using services = await kv.mirror('svc/api/');
   * console.log([...services.values()]);
   * ```
   */
  async mirror<T extends V = V>(prefix: Key, options: MirrorOptions = {}): Promise<Mirror<Stated<T>>> {
    return this.mirrorOf(this.watch<T>(mirrorWatchOptions(prefix, options)));
  }

  /** @internal Opens the mirror that follows `watch`. */
  mirrorOf<T>(watch: Watch<T>): Promise<Mirror<T>> {
    const { dispatcher, warn } = this.core;
    return Mirror.open(watch, { timers: dispatcher.ports.timers, timeoutMs: this.timeoutMs, warn });
  }
}
