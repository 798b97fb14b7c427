/** Implements `subscribe`. It polls the feeds of channels as a watch polls those of keys, and lists nothing (C31). */
import { bytes, describeValue, OptionTable } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import { type Key, requireChannel } from '../input/key-buffer.ts';
import { validateOptions } from '../input/request-options.ts';
import { bytesOfPrefix } from '../requests/key-span.ts';
import { withoutValue } from '../requests/scan-entries.ts';
import { Cursor, type WatchRange } from './cursor.ts';
import { cursorKind, FeedStream, type StreamParts, startKinds } from './feed-stream.ts';
import type { Poller } from './poller.ts';
import type { WatchEvent } from './updates.ts';

/** The options of `subscribe`. Exactly one of `channel` and `prefix` is required. */
export type SubscribeOptions = SubscribeFields &
  ({ readonly channel: Key; readonly prefix?: never } | { readonly prefix: Key; readonly channel?: never });

/** The fields of {@link SubscribeOptions}. */
interface SubscribeFields {
  /** Receives the messages of this channel. */
  readonly channel?: Key;
  /** Receives the messages of all channels that start with this prefix. The empty prefix matches every channel. */
  readonly prefix?: Key;
  /**
   * Resumes after the update with this cursor, which must come from a subscription to the same channel or prefix. Null
   * and undefined mean that the subscription starts with the next message.
   */
  readonly after?: string | null | undefined;
  /** Ends the subscription with KV_ABORTED. */
  readonly signal?: AbortSignal;
  /**
   * How long `subscribe` waits for an unavailable partition, in milliseconds; default: the client's `timeoutMs`, or no
   * limit with `startOffline`. Afterwards, an unavailable partition causes a `stale` update and never an error.
   */
  readonly timeoutMs?: number;
}

/** A message that a subscription has received. */
export interface ChannelMessage<V> {
  /** Distinguishes a message from the other updates. */
  readonly type: 'message';
  /** The name of the channel, decoded as UTF-8 text. */
  readonly channel: string;
  /** The exact bytes of the channel's name. Use them if names may not be valid UTF-8. */
  readonly channelBytes: Uint8Array;
  /**
   * The value that was published.
   * @throws KeyvalError `error` on access, if that is set. The subscription itself continues.
   */
  readonly value: V;
  /** Set if the codec or schema rejects the value. Check it before you read `value`, to skip such a message. */
  readonly error?: KeyvalError;
  /** The revision that `publish` returned. The messages and writes of one transaction share a revision. */
  readonly revision: bigint;
  /** Pass this as `after` to resume with the next message. */
  readonly cursor: string;
}

/**
 * An update of a subscription. Pass its `cursor` as `after` to resume after it.
 *
 * - `message`: the next message.
 * - `gap`: messages may have been missed, because the nodes no longer have them (`lagged`), or because the cluster has
 *   lost writes or is another cluster (`data-loss`). Messages that are published from now on are delivered again.
 * - `stale`: a partition is unavailable, so messages may be delayed.
 * - `live`: the subscription has caught up after `stale`.
 */
export type SubscriptionUpdate<V> =
  | ChannelMessage<V>
  | { readonly type: 'gap'; readonly reason: 'lagged' | 'data-loss'; readonly cursor: string }
  | { readonly type: 'stale'; readonly cursor: string }
  | { readonly type: 'live'; readonly cursor: string };

const table = new OptionTable<SubscribeOptions>('subscribe', {
  ...startKinds,
  channel: bytes,
  prefix: bytes,
  after: cursorKind,
});

type Updates<V, Result> = AsyncGenerator<SubscriptionUpdate<V>, Result, undefined>;

/**
 * The stream of messages that `Client.subscribe` returns. It ends when the loop is left or `close` is called.
 * @example
 * ```ts
 * await using news = await kv.subscribe({ channel: 'news' });
 * await kv.publish('news', 'goodbye');
 * for await (const update of news) {
 *   if (update.type === 'message' && update.value === 'goodbye') break;
 * }
 * ```
 */
export class Subscription<V = string> extends FeedStream<V, SubscriptionUpdate<V>> {
  /** The position of the reader, which is behind that of the poller while a reply is being delivered. */
  #delivered: Cursor | null;
  #hasDelivered = false;
  #isStale = false;

  /** @internal Resolves when the feeds are registered. Applications call `Client.subscribe`. */
  static async open<V>(parts: StreamParts<V>, options: SubscribeOptions): Promise<Subscription<V>> {
    const subscription = new Subscription(parts, options);
    await subscription[Symbol.asyncIterator]().next();
    return subscription;
  }

  private constructor(parts: StreamParts<V>, options: SubscribeOptions) {
    const range = rangeOf(options);
    const { after = null } = options;
    super({ ...parts, range }, options);
    this.#delivered = after === null ? null : Cursor.parse(after, range);
  }

  /** The cursor after the last update that was read, or that of the start if none has been read. */
  get cursor(): string {
    return (this.#delivered as Cursor).toString();
  }

  /** @internal */
  protected override async *produce(): Updates<V, never> {
    const after = this.#delivered;
    let heads = yield* this.register();
    this.#delivered ??= heads.clone();
    this.hasStarted = true;
    // `open` consumes this update.
    yield { type: 'live', cursor: this.cursor };
    let reason = yield* this.followFrom(after?.clone() ?? heads);
    // A cursor that is too old must not lose the messages since `subscribe` resolved, so the first heads still apply.
    for (let areHeadsUsable = after !== null && !this.#hasDelivered; ; areHeadsUsable = false) {
      // The gap is reported after the registration, so that a reader who then reloads its state misses nothing.
      if (!areHeadsUsable) heads = yield* this.register();
      this.#delivered = heads.clone();
      yield { type: 'gap', reason, cursor: this.cursor };
      reason = yield* this.followFrom(heads);
    }
  }

  /** @internal The events of one batch are adjacent. Those that the cursor counts as delivered are skipped. */
  protected override *updatesFor(events: WatchEvent<V>[]): Iterable<SubscriptionUpdate<V>> {
    const poller = this.poller as Poller<V>;
    const delivered = this.#delivered as Cursor;
    const indexes = events.map(({ keyBytes }) => poller.indexFor(keyBytes));
    let batchStart = 0;
    for (const [at, event] of events.entries()) {
      const index = indexes[at] as number;
      const isLast = indexes[at + 1] !== index || events[at + 1]?.revision !== event.revision;
      if (!isLast && at - batchStart < delivered.delivered(index)) continue;
      if (isLast) batchStart = at + 1;
      this.throwIfFailed();
      delivered.countMessage(index, event.revision, isLast);
      this.#hasDelivered = true;
      yield messageOf(event, this.cursor);
    }
  }

  /** @internal */
  protected override updateFor(status: 'synced' | 'stale'): SubscriptionUpdate<V> | null {
    if (this.#isStale === (status === 'stale')) return null;
    this.#isStale = status === 'stale';
    return { type: this.#isStale ? 'stale' : 'live', cursor: this.cursor };
  }
}

/** @internal */
export function messageOf<V>(
  event: Pick<WatchEvent<V>, 'key' | 'keyBytes' | 'value' | 'revision' | 'error'>,
  cursor: string,
): ChannelMessage<V> {
  const { key: channel, keyBytes: channelBytes, revision, error } = event;
  const value = (error === undefined ? event.value : null) as V;
  const message = { type: 'message' as const, channel, channelBytes, value, revision, cursor };
  return error === undefined ? message : withoutValue(message, error);
}

/** @throws KeyvalError KV_USAGE or KV_BAD_KEY if the options are invalid. */
function rangeOf(options: SubscribeOptions): WatchRange {
  const usage =
    "subscribe requires exactly one of channel and prefix, as in subscribe({ channel: 'news' }) or subscribe({ prefix: 'chat/' })";
  if (typeof options !== 'object' || options === null || options instanceof Uint8Array)
    throw new KeyvalError('KV_USAGE', `${usage}, got ${describeValue(options)}`);
  validateOptions(table, options);
  const { channel, prefix } = options;
  const given = channel ?? prefix;
  if (given === undefined || (channel !== undefined && prefix !== undefined)) throw new KeyvalError('KV_USAGE', usage);
  if (channel !== undefined) requireChannel(channel);
  return { isPrefix: channel === undefined, isChannel: true, bytes: bytesOfPrefix(given) };
}
