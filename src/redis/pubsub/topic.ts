/** One native subscription, to a channel or a prefix, which all Redis subscribers of a node share. */
import { RELAY_PREFIX } from '../../base/redis-databases.ts';
import type { RemovalUpdate } from '../../client/watch/removals.ts';
import type { SubscriptionUpdate } from '../../client/watch/subscription.ts';
import { bytesOf } from '../execution/native-keys.ts';
import type { Glob } from '../glob.ts';
import { encodePush, latin1Of, type Protocol } from '../reply.ts';
import type { Delivery, FanOut } from './fan-out.ts';
import type { KeyspaceEvents } from './keyspace-events.ts';
import type { Subscriber } from './subscriber.ts';

/** The subscriptions to one channel or pattern. */
export interface Audience {
  /** Numbers a node's audiences in the order of their creation, from 1. */
  readonly number: number;
  readonly name: string;
  /** Null for a channel. */
  readonly glob: Glob | null;
  readonly topic: Topic;
  /** The user against whose share it counts. */
  readonly share: number;
  readonly subscriptions: Set<Subscription>;
  confirmedCount: number;
}

export interface Subscription {
  readonly subscriber: Subscriber;
  readonly audience: Audience;
  /** The user against whose share it counts. */
  readonly share: number;
  /** The number of the topic's last message before the confirmation, or infinity until then. */
  after: number;
  /** The database whose keyspace events the name matches, or null if it matches none. */
  readonly database: number | null;
  /** The stream of those events. It is also null if the user may read no key in that database. */
  readonly events: KeyspaceEvents | null;
  /** False if the user may receive only keyspace events, and no published messages (N7). */
  mayReadChannel: boolean;
}

type NativeStream = AsyncIterable<SubscriptionUpdate<string> | RemovalUpdate>;
/** Selects the subscriptions that receive a message. */
type Filter = (subscription: Subscription) => boolean;

const readsChannel: Filter = ({ mayReadChannel }) => mayReadChannel;

export type Open = (signal: AbortSignal) => Promise<NativeStream>;

export class Topic {
  /** The channel or the prefix. */
  readonly name: string;
  readonly audiences: Set<Audience> = new Set();
  /** The number of messages whose delivery has started. */
  messageCount = 0;
  hasStarted = false;
  readonly #open: Open;
  readonly #fanOut: FanOut;
  #aborter: AbortController | null = null;
  #started: Promise<void> | null = null;

  constructor(name: string, fanOut: FanOut, open: Open) {
    this.name = name;
    this.#fanOut = fanOut;
    this.#open = open;
  }

  /**
   * Resolves once no later message can be missed.
   * @throws KeyvalError as `Client.subscribe` does. The next call then tries again.
   */
  start(): Promise<void> {
    this.#aborter ??= new AbortController();
    this.#started ??= this.#open(this.#aborter.signal).then(
      (native) => void this.#follow(native),
      (error: unknown) => {
        this.#started = null;
        throw error;
      },
    );
    return this.#started;
  }

  close(): void {
    this.#aborter?.abort();
  }

  async #follow(native: NativeStream): Promise<void> {
    this.hasStarted = true;
    let reason = 'its subscription has ended';
    try {
      for await (const update of native) {
        if (update.type === 'gap') throw new Error(`it has missed messages (${update.reason})`);
        if (update.type !== 'message') continue;
        const channel = latin1Of(update.channelBytes, 0, update.channelBytes.length);
        await this.#fanOut.run(this.route(channel, update.value));
      }
    } catch (error) {
      reason = (error as Error).message;
    }
    this.onBroken(reason);
  }

  /** Disconnects the subscribers, because Redis has no way to report missed messages (X10). */
  protected onBroken(reason: string): void {
    for (const { subscriptions } of this.audiences)
      for (const { subscriber } of subscriptions) subscriber.disconnect(reason);
  }

  /** Delivers a native message. A short prefix also matches relayed messages, which only the relay delivers. */
  protected route(channel: string, text: string): Delivery {
    return channel.startsWith(RELAY_PREFIX) ? [].values() : this.deliver(channel, text);
  }

  /** Returns the delivery of a message to the subscriptions that have been confirmed by now. */
  deliver(channel: string, text: string, receives: Filter = readsChannel): Delivery {
    return this.#deliver(++this.messageCount, channel, text, receives);
  }

  *#deliver(number: number, channel: string, text: string, receives: Filter): Delivery {
    for (const { name, glob, subscriptions } of this.audiences) {
      if (glob !== null) yield 0;
      if (glob?.matches(channel) === false) continue;
      const items = glob === null ? ['message', channel, text] : ['pmessage', name, channel, text];
      const encoded: Partial<Record<Protocol, string>> = {};
      for (const subscription of subscriptions) {
        const { subscriber, after } = subscription;
        if (after >= number) continue;
        if (!receives(subscription)) {
          yield 0;
          continue;
        }
        const { protocol } = subscriber.connection;
        encoded[protocol] ??= flatCopyOf(encodePush(items, protocol));
        subscriber.send(encoded[protocol]);
        yield encoded[protocol].length;
      }
    }
  }
}

/** A node's subscription to the messages from numbered databases. One stream keeps them in order across channels. */
export class Relay extends Topic {
  readonly #topicsOf: (channel: string) => Iterable<Topic>;
  protected override readonly onBroken: (reason: string) => void;

  constructor(
    fanOut: FanOut,
    open: Open,
    topicsOf: (channel: string) => Iterable<Topic>,
    onBroken: (reason: string) => void,
  ) {
    super(RELAY_PREFIX, fanOut, open);
    this.#topicsOf = topicsOf;
    this.onBroken = onBroken;
  }

  protected override route(nativeChannel: string, text: string): Delivery {
    const channel = nativeChannel.slice(RELAY_PREFIX.length);
    return [...this.#topicsOf(channel)].values().flatMap((topic) => topic.deliver(channel, text));
  }
}

/** Copies a string that is retained. A concatenation or a slice can use many times the memory that its length suggests. */
export function flatCopyOf(text: string): string {
  return bytesOf(text).toString('latin1');
}
