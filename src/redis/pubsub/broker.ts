/** Registers the subscriptions of a node's Redis connections, and bounds their number and memory. */
import { DATABASE_PREFIXES, RELAY_PREFIX } from '../../base/redis-databases.ts';
import { Shares } from '../../base/shares.ts';
import type { Client } from '../../client/client.ts';
import { KeyvalError } from '../../errors.ts';
import type { Clients } from '../../gateway/clients.ts';
import { SUPERUSER } from '../../node/access/access.ts';
import { forbiddenText, type User } from '../../node/access/user.ts';
import type { NodeContext } from '../../node/context.ts';
import { withTimeout } from '../../waiting.ts';
import { READ } from '../commands/command.ts';
import type { Connection } from '../connection.ts';
import { TooLargeError } from '../errors.ts';
import { bytesOf, codec } from '../execution/native-keys.ts';
import { Glob } from '../glob.ts';
import type { ReplyError } from '../reply.ts';
import { checkKey } from '../requests.ts';
import { LimitedWarning } from '../warnings.ts';
import { FanOut } from './fan-out.ts';
import { eventDatabaseOf, KeyspaceEvents, loggedEventNameOf, mayReadIn } from './keyspace-events.ts';
import { isRelayUsed } from './relay-use.ts';
import { type Kind, Subscriber } from './subscriber.ts';
import { type Audience, flatCopyOf, type Open, Relay, type Subscription, Topic } from './topic.ts';

export const SUBSCRIPTIONS_PER_CONNECTION_MAX = 10_000;
/** The limits of a node. Those on distinct channels and patterns keep its client below the limit on polls. */
const LIMITS = { channel: 12_000, pattern: 1024, subscription: 250_000 } as const;
export const NAME_BYTES_MAX = 1024;
/** The memory of a native subscription. However little the process has left, `min` channels fit. */
const TOPICS = { bytes: 10 * 1024, min: 1024 } as const;
/** The number of native subscriptions that one command starts concurrently, and that the node closes in one turn. */
const GROUP_SIZE = 64;
/** The bound on the byte comparisons with which PUBLISH counts receivers. */
const COUNTING_STEPS_MAX = 100_000;
/** How long SUBSCRIBE in database 0 waits for a relay through which no client has published yet. */
const UNUSED_RELAY_WAIT_MS = 1000;

export class Broker {
  readonly #context: NodeContext;
  readonly #clients: Clients;
  readonly #fanOut: FanOut;
  readonly #subscribers: Map<Connection, Subscriber> = new Map();
  readonly #audiences: Record<Kind, Map<string, Audience>> = { channel: new Map(), pattern: new Map() };
  readonly #prefixTopics: Map<string, Topic> = new Map();
  /** The streams of the databases whose keyspace events have subscriptions (N5). */
  readonly #events: Map<number, KeyspaceEvents> = new Map();
  readonly #unused: Topic[] = [];
  readonly #shares: Record<keyof typeof LIMITS, Shares> = {
    channel: new Shares(),
    pattern: new Shares(),
    subscription: new Shares(),
  };
  /** It has its own connections, so that a burst of messages does not delay commands. */
  #client: Client<string> | null = null;
  /**
   * The relay's subscription. It is null while the node has no subscribers, and from a gap until the next SUBSCRIBE.
   */
  #relay: Relay | null = null;
  /** The wait for the current attempt to start an unused relay. Commands share it, so that an outage delays few. */
  #relayWait: Promise<void> | null = null;
  /** The subscribers that have been without the relay at some time, each with the reason (X21). */
  readonly #uncovered: Map<Subscriber, string> = new Map();
  readonly #missingEvents: LimitedWarning;
  #lastNumber = 0;

  constructor(context: NodeContext, clients: Clients) {
    this.#context = context;
    this.#clients = clients;
    this.#fanOut = new FanOut(context.ports);
    this.#missingEvents = new LimitedWarning(context, 'Redis subscription matches no keyspace event');
  }

  /**
   * Subscribes to all of `names` or to none. It calls `confirm` for each, once no later message can be missed.
   * @throws ReplyError or KeyvalError if a name is invalid or forbidden, at a limit, or during an outage.
   */
  async subscribe(
    connection: Connection,
    kind: Kind,
    names: readonly string[],
    confirm: (name: string) => void,
  ): Promise<void> {
    connection.signal.throwIfAborted();
    const subscriber = this.#subscribers.get(connection) ?? new Subscriber(connection);
    this.#subscribers.set(connection, subscriber);
    const own = subscriber.subscriptions[kind];
    const added: Subscription[] = [];
    try {
      subscriber.checkPermissions();
      connection.signal.throwIfAborted();
      for (const name of names) if (!own.has(name)) added.push(this.#add(subscriber, kind, name));
      await startAll(added, connection.signal);
      await this.#startRelay(connection);
    } catch (error) {
      for (const subscription of added) this.#remove(subscription);
      throw connection.signal.reason ?? error;
    }
    if (!this.#relay?.hasStarted && subscriber.size > 0)
      this.#uncovered.set(subscriber, 'it may have missed messages from numbered databases');
    for (const name of names) {
      // A confirmation can exceed the node's limit on buffers, which closes the connection.
      connection.signal.throwIfAborted();
      const subscription = own.get(name) as Subscription;
      if (subscription.after === Number.POSITIVE_INFINITY) {
        subscription.after = subscription.audience.topic.messageCount;
        countConfirmed(subscription, 1);
        if (subscription.database === null) this.#warnOfMissingEvents(connection, name);
      }
      confirm(name);
    }
  }

  #warnOfMissingEvents({ remoteHost }: Connection, name: string): void {
    const channel = loggedEventNameOf(name);
    const reason = 'keyval sends only expired, evicted and del, for databases 0 to 15; use kv.watch to follow writes';
    if (channel !== null) this.#missingEvents.write({ channel }, { from: remoteHost, reason });
  }

  #startRelay({ prefix, signal }: Connection): Promise<void> {
    signal.throwIfAborted();
    this.#relay ??= this.#createRelay();
    const starting = this.#relay.start();
    if (prefix !== '' || isRelayUsed(this.#context)) return starting;
    const settled = starting.catch(() => {
      this.#relayWait = null;
    });
    this.#relayWait ??= withTimeout(settled, { timers: this.#context.ports.timers, ms: UNUSED_RELAY_WAIT_MS });
    return this.#relayWait;
  }

  #closeRelay(): void {
    this.#relay?.close();
    this.#relay = null;
    this.#relayWait = null;
  }

  /** Disconnects the subscribers that have been without the relay. Those in database 0 stay while it is unused. */
  checkRelay(isUsed: boolean = isRelayUsed(this.#context)): void {
    for (const [subscriber, reason] of this.#uncovered)
      if (isUsed || subscriber.connection.prefix !== '') subscriber.disconnect(reason);
  }

  /** Returns this node's channels or patterns by name, oldest first. */
  audiencesOf(kind: Kind): ReadonlyMap<string, Audience> {
    return this.#audiences[kind];
  }

  /** Counts a connection's subscriptions of one kind, or else this node's distinct channels or patterns. */
  countOf(kind: Kind, connection?: Connection): number {
    return (connection ? this.#subscribers.get(connection)?.subscriptions : this.#audiences)?.[kind].size ?? 0;
  }

  namesOf(connection: Connection, kind: Kind): string[] {
    return [...(this.#subscribers.get(connection)?.subscriptions[kind].keys() ?? [])];
  }

  unsubscribe(connection: Connection, kind: Kind, name: string): void {
    const subscription = this.#subscribers.get(connection)?.subscriptions[kind].get(name);
    if (subscription !== undefined) this.#remove(subscription);
  }

  /** Ends all subscriptions of a connection, without confirmations. */
  forget(connection: Connection): void {
    for (const subscription of this.#subscribers.get(connection)?.all() ?? []) this.#remove(subscription);
    this.#subscribers.delete(connection);
  }

  /** Disconnects the subscribers that have lost a permission, even if their channels are silent. */
  checkPermissions(): void {
    for (const subscriber of this.#subscribers.values()) subscriber.checkPermissions();
  }

  /** Counts this node's subscriptions that match a channel. Beyond a bound on the work, a matching prefix suffices. */
  countReceivers(channel: string): number {
    let count = this.#audiences.channel.get(channel)?.confirmedCount ?? 0;
    let steps = 0;
    for (const { name: prefix, audiences } of this.#prefixTopics.values()) {
      if (!channel.startsWith(prefix)) continue;
      for (const { name, glob, confirmedCount } of audiences) {
        steps += (name.length - prefix.length) * (channel.length - prefix.length);
        if (steps > COUNTING_STEPS_MAX || glob?.matches(channel)) count += confirmedCount;
      }
    }
    return count;
  }

  #add(subscriber: Subscriber, kind: Kind, name: string): Subscription {
    if (name.length > NAME_BYTES_MAX)
      throw new TooLargeError(`a subscribed ${kind} may have at most ${NAME_BYTES_MAX} bytes, got ${name.length}`);
    const { user, prefix } = subscriber.connection;
    const share = this.#context.access.shareOf(user);
    const known = this.#audiences[kind].get(name);
    const glob = kind === 'channel' ? null : (known?.glob ?? new Glob(flatCopyOf(name)));
    const database = eventDatabaseOf(name, glob, prefix);
    const hasEvents = database !== null && mayReadIn(user, database);
    const mayReadChannel = user.may('read', bytesOf(glob?.prefix ?? name));
    if (database === null) checkChannel(user, name, glob);
    else if (!hasEvents && !mayReadChannel) throw forbiddenEventsError(user, database);
    if (subscriber.size >= SUBSCRIPTIONS_PER_CONNECTION_MAX) throw tooManySubscriptionsError();
    this.#checkLimit('subscription', share);
    const audience = known ?? this.#addAudience(flatCopyOf(name), glob, share);
    const events = hasEvents ? (this.#events.get(database) ?? this.#addEvents(database, share)) : null;
    const after = Number.POSITIVE_INFINITY;
    const subscription = { subscriber, audience, share, after, database, events, mayReadChannel };
    events?.subscriptions.add(subscription);
    this.#shares.subscription.add(share, 1);
    audience.subscriptions.add(subscription);
    subscriber.subscriptions[kind].set(audience.name, subscription);
    return subscription;
  }

  #checkLimit(what: keyof typeof LIMITS, share: number): void {
    const limit = what === 'channel' ? streamsMaxOf(this.#context) : LIMITS[what];
    if (this.#shares[what].admits(share, 1, limit)) return;
    throw new TooLargeError(
      `too many ${what}s: the Redis subscribers of a node may have ${limit}, and one user seven eighths of what the others leave; unsubscribe from some, or use another node`,
    );
  }

  #addAudience(name: string, glob: Glob | null, share: number): Audience {
    const kind = glob === null ? 'channel' : 'pattern';
    this.#checkLimit(kind, share);
    const topic = (glob && this.#prefixTopics.get(glob.prefix)) ?? this.#createTopic(kind, glob?.prefix ?? name, share);
    const number = ++this.#lastNumber;
    const audience: Audience = { number, name, glob, topic, share, subscriptions: new Set(), confirmedCount: 0 };
    if (glob !== null) this.#prefixTopics.set(topic.name, topic);
    topic.audiences.add(audience);
    this.#audiences[kind].set(name, audience);
    this.#shares[kind].add(share, 1);
    return audience;
  }

  #createTopic(kind: Kind, name: string, share: number): Topic {
    return new Topic(name, this.#fanOut, this.#openerOf(kind, name, share));
  }

  #addEvents(database: number, share: number): KeyspaceEvents {
    const prefix = bytesOf(DATABASE_PREFIXES[database] as string);
    const open: Open = async (signal) => this.#openClient().removalsFor(share, prefix, signal);
    const events = new KeyspaceEvents(database, this.#fanOut, open, (channel) => this.#topicsOf(channel));
    this.#events.set(database, events);
    return events;
  }

  #createRelay(): Relay {
    const open = this.#openerOf('pattern', RELAY_PREFIX, this.#context.access.shareOf(SUPERUSER));
    const onBroken = (reason: string): void => {
      if (this.#relay !== relay) return;
      this.#closeRelay();
      for (const subscriber of this.#subscribers.values())
        if (subscriber.size > 0) this.#uncovered.set(subscriber, reason);
      this.checkRelay();
    };
    const relay = new Relay(this.#fanOut, open, (channel) => this.#relayedTopicsOf(channel), onBroken);
    return relay;
  }

  #relayedTopicsOf(channel: string): Iterable<Topic> {
    // A message can arrive before the cluster map that announces it.
    this.checkRelay(true);
    return this.#topicsOf(channel);
  }

  *#topicsOf(channel: string): Iterable<Topic> {
    const audience = this.#audiences.channel.get(channel);
    if (audience !== undefined) yield audience.topic;
    for (const topic of this.#prefixTopics.values()) if (channel.startsWith(topic.name)) yield topic;
  }

  #openClient(): Client<string> {
    this.#client ??= this.#clients.open(codec, `${this.#context.settings.address} (Redis)`);
    return this.#client;
  }

  #openerOf(kind: Kind, name: string, share: number): Open {
    return async (signal) => {
      const range = kind === 'channel' ? { channel: bytesOf(name) } : { prefix: bytesOf(name) };
      return this.#openClient().subscribeFor(share, { ...range, signal });
    };
  }

  #remove(subscription: Subscription): void {
    const { subscriber, audience, share, after, events } = subscription;
    const { name, glob, topic, subscriptions } = audience;
    const kind = glob === null ? 'channel' : 'pattern';
    if (!subscriptions.delete(subscription)) return;
    subscriber.subscriptions[kind].delete(name);
    if (subscriber.size === 0) this.#uncovered.delete(subscriber);
    if (after !== Number.POSITIVE_INFINITY) countConfirmed(subscription, -1);
    this.#shares.subscription.add(share, -1);
    events?.subscriptions.delete(subscription);
    if (events?.subscriptions.size === 0) {
      this.#events.delete(events.database);
      events.close();
    }
    if (subscriptions.size > 0) return;
    this.#audiences[kind].delete(name);
    this.#shares[kind].add(audience.share, -1);
    if (this.#audiences.channel.size + this.#audiences.pattern.size === 0) this.#closeRelay();
    topic.audiences.delete(audience);
    if (topic.audiences.size > 0) return;
    if (glob !== null) this.#prefixTopics.delete(topic.name);
    if (this.#unused.push(topic) === 1) this.#closeUnusedSoon();
  }

  /** Closing thousands of native subscriptions in one turn would stall the node. */
  #closeUnusedSoon(): void {
    this.#context.ports.timers.atTurnEnd(() => {
      for (const topic of this.#unused.splice(0, GROUP_SIZE)) topic.close();
      if (this.#unused.length > 0) this.#closeUnusedSoon();
    });
  }
}

/** Returns the number of native subscriptions or watches that one internal client may have. */
export function streamsMaxOf({ memory }: NodeContext): number {
  return Math.min(LIMITS.channel, Math.max(TOPICS.min, Math.floor(memory.bufferBytesMax / TOPICS.bytes)));
}

export function tooManySubscriptionsError(): ReplyError {
  return new TooLargeError(
    `a connection may subscribe to at most ${SUBSCRIPTIONS_PER_CONNECTION_MAX} channels and patterns; use a pattern for many channels`,
  );
}

function checkChannel(user: User, name: string, glob: Glob | null): void {
  if (glob?.prefix !== '') checkKey(user, READ, glob?.prefix ?? name, 'channel');
  else if (!user.may('read', bytesOf('')))
    throw new KeyvalError('KV_FORBIDDEN', forbiddenText(user, 'read', bytesOf(''), 'channel'));
}

function forbiddenEventsError(user: User, database: number): KeyvalError {
  const missing = forbiddenText(user, 'read', bytesOf(DATABASE_PREFIXES[database] as string));
  return new KeyvalError('KV_FORBIDDEN', `keyspace events reveal the keys of database ${database}, and ${missing}`);
}

function countConfirmed({ subscriber, audience }: Subscription, change: 1 | -1): void {
  subscriber.connection.subscriptionCount += change;
  audience.confirmedCount += change;
}

/** Starts the topics of new subscriptions, a few at a time, and stops at the first failure. */
async function startAll(subscriptions: readonly Subscription[], signal: AbortSignal): Promise<void> {
  for (let at = 0; at < subscriptions.length; at += GROUP_SIZE) {
    const group = subscriptions.slice(at, at + GROUP_SIZE);
    await Promise.all(group.flatMap(({ audience, events }) => [audience.topic.start(), events?.start()]));
    signal.throwIfAborted();
  }
}
