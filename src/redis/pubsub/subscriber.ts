/** The subscriptions of one connection, and the conditions under which it is disconnected (X10, X16). */
import type { Permissions } from '../../node/access/permissions.ts';
import type { Connection } from '../connection.ts';
import { bytesOf } from '../execution/native-keys.ts';
import { mayReadIn } from './keyspace-events.ts';
import type { Subscription } from './topic.ts';

export type Kind = 'channel' | 'pattern';

const UNREAD_BYTES_MAX: number = 32 * 1024 * 1024;

export class Subscriber {
  readonly connection: Connection;
  /** The subscriptions by name, including those that are not confirmed yet. */
  readonly subscriptions: Readonly<Record<Kind, Map<string, Subscription>>> = {
    channel: new Map(),
    pattern: new Map(),
  };
  /** The permissions with which all subscriptions have been checked. */
  #checked: Permissions;

  constructor(connection: Connection) {
    this.connection = connection;
    this.#checked = connection.user.permissions;
  }

  get size(): number {
    return this.subscriptions.channel.size + this.subscriptions.pattern.size;
  }

  all(): Subscription[] {
    return [...this.subscriptions.channel.values(), ...this.subscriptions.pattern.values()];
  }

  /** Sends an encoded message, unless the subscriber must be disconnected. */
  send(message: string): void {
    if (!this.checkPermissions()) return;
    if (this.connection.outputBytes <= UNREAD_BYTES_MAX) return this.connection.push(message);
    this.disconnect(`it has more than ${UNREAD_BYTES_MAX} bytes of unread messages`);
    this.connection.destroy();
  }

  /** Disconnects the subscriber and returns false if, after a reload or an AUTH, its user may not read all it gets. */
  checkPermissions(): boolean {
    const { user } = this.connection;
    if (user.permissions === this.#checked) return true;
    for (const subscription of this.all()) {
      const problem = this.#recheck(subscription);
      if (problem === null) continue;
      this.disconnect(`user '${user.name}' ${problem}`);
      return false;
    }
    this.#checked = user.permissions;
    return true;
  }

  /** Applies new permissions to a subscription. Returns the reason why it cannot continue, or null if it can. */
  #recheck(subscription: Subscription): string | null {
    const { user } = this.connection;
    const { audience, database, events } = subscription;
    if (user.may('read', bytesOf(audience.topic.name))) subscription.mayReadChannel = true;
    else if (subscription.mayReadChannel) return 'may no longer read one of its channels';
    if (database === null) return null;
    if (mayReadIn(user, database))
      return events === null ? `must subscribe again to receive the events of database ${database}` : null;
    return subscription.mayReadChannel ? null : `may no longer read any key in database ${database}`;
  }

  /** Ends all subscriptions, and closes the connection. It sends no error, which clients would take for a reply. */
  disconnect(reason: string): void {
    const { gateway, remoteAddress } = this.connection;
    gateway.node.context.log.write('warn', 'Redis subscriber disconnected', { from: remoteAddress, reason });
    this.connection.endInput();
  }
}
