/** Translates the removals of a database's keys into keyspace events, and decides who receives them (N1 to N7). */
import { DATABASE_PREFIXES, databasePrefixOf } from '../../base/redis-databases.ts';
import type { Permissions } from '../../node/access/permissions.ts';
import type { User } from '../../node/access/user.ts';
import { bytesOf, isRecord } from '../execution/native-keys.ts';
import type { Glob } from '../glob.ts';
import type { Delivery, FanOut } from './fan-out.ts';
import { type Open, type Subscription, Topic } from './topic.ts';

const NAME_START = '__key';
/** The event for each cause of a removal. */
const EVENTS: Readonly<Record<string, string>> = { delete: 'del', release: 'del', expire: 'expired', evict: 'evicted' };
const DATABASE_NUMBER = /^[^@:]*@(\d+)/;

/** The prefixes of the databases within which `read` is granted. Finding them visits all of a user's grants. */
const grantedDatabases: WeakMap<Permissions, ReadonlySet<string>> = new WeakMap();

/**
 * Returns the database whose events a channel or pattern receives, or null if it can match no event (N3, N4).
 * `selected` is the prefix of the connection's database.
 */
export function eventDatabaseOf(name: string, glob: Glob | null, selected: string): number | null {
  const literal = glob?.prefix ?? name;
  if (!literal.startsWith(NAME_START)) return null;
  const database = Number(DATABASE_NUMBER.exec(name)?.[1] ?? DATABASE_PREFIXES.indexOf(selected));
  if (database >= DATABASE_PREFIXES.length) return null;
  const keyspace = channelOf('space', database, '');
  if (literal.startsWith(keyspace) || (glob !== null && keyspace.startsWith(literal))) return database;
  const channels = Object.values(EVENTS).map((event) => channelOf('event', database, event));
  return channels.some((channel) => glob?.matches(channel) ?? channel === name) ? database : null;
}

/** Returns a name that is meant for keyspace events without its key, which can be secret, or null for another name. */
export function loggedEventNameOf(name: string): string | null {
  return /^__key(?:event[@*].{0,64}|space@[^:]{0,16})/.exec(name)?.[0] ?? null;
}

function channelOf(kind: 'space' | 'event', database: number, subject: string): string {
  return `${NAME_START}${kind}@${database}__:${subject}`;
}

/** Returns whether a user may read at least one key of a database (N7). */
export function mayReadIn(user: User, database: number): boolean {
  const { permissions } = user;
  const prefix = DATABASE_PREFIXES[database] as string;
  if (user.may('read', bytesOf(prefix))) return true;
  const granted =
    grantedDatabases.get(permissions) ??
    new Set(permissions.prefixes('read', Number.POSITIVE_INFINITY).map(databasePrefixOf));
  grantedDatabases.set(permissions, granted);
  return granted.has(prefix);
}

/** A node's stream of the removals in one database. Its name is the database's prefix. */
export class KeyspaceEvents extends Topic {
  readonly database: number;
  readonly subscriptions: Set<Subscription> = new Set();
  readonly #topicsOf: (channel: string) => Iterable<Topic>;

  constructor(database: number, fanOut: FanOut, open: Open, topicsOf: (channel: string) => Iterable<Topic>) {
    super(DATABASE_PREFIXES[database] as string, fanOut, open);
    this.database = database;
    this.#topicsOf = topicsOf;
  }

  protected override onBroken(reason: string): void {
    for (const { subscriber } of this.subscriptions)
      subscriber.disconnect(`${reason}, in the keyspace events of database ${this.database}`);
  }

  protected override *route(nativeKey: string, cause: string): Delivery {
    if (databasePrefixOf(nativeKey) !== this.name || isRecord(nativeKey)) return;
    const [key, event, bytes] = [nativeKey.slice(this.name.length), EVENTS[cause] as string, bytesOf(nativeKey)];
    const receives = ({ events, subscriber }: Subscription): boolean =>
      events === this && subscriber.connection.user.may('read', bytes);
    const messages = [
      [channelOf('space', this.database, key), event],
      [channelOf('event', this.database, event), key],
    ] as const;
    for (const [channel, text] of messages)
      for (const topic of [...this.#topicsOf(channel)])
        if (topic.name.startsWith(NAME_START)) yield* topic.deliver(channel, text, receives);
  }
}
