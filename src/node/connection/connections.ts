/**
 * Tracks all connections of a node: unauthenticated connections, clients and links to other nodes. It limits their
 * number and their total unsent data, and closes connections that are stuck.
 */

import { isLoopback } from '../../base/address.ts';
import type { Channel } from '../../base/ports.ts';
import { Shares } from '../../base/shares.ts';
import type { ConnectionDescription, ListedConnection } from '../../protocol/node-facts.ts';
import type { User } from '../access/user.ts';
import type { NodeContext } from '../context.ts';
import type { ClientUploads } from './client-uploads.ts';
import { Connection, type FrameHandler, QUEUE_PAUSE_BYTES } from './connection.ts';
import { ConnectionList } from './connection-list.ts';
import { FairShare } from './fair-share.ts';
import { LentValues } from './lent-values.ts';

/**
 * The maximum number of unauthenticated connections. A new connection evicts the oldest one, so idle connections cannot
 * lock out other clients.
 */
export const UNAUTHENTICATED_MAX = 2000;
const REDIS_CONNECTIONS_MAX = 10_000;
/**
 * When the unsent data of all clients exceeds this many bytes, the node pauses each connection at the lower threshold
 * PAUSE_BYTES_CROWDED.
 */
export const UNSENT_BYTES_CROWDED: number = 64 * 1024 * 1024;
export const PAUSE_BYTES_CROWDED: number = 64 * 1024;
/**
 * When the unsent data of all clients exceeds this many bytes, the node closes the connections with the most unsent
 * data.
 */
export const UNSENT_BYTES_MAX: number = 512 * 1024 * 1024;
/** The interval between checks for stuck connections. */
const SWEEP_MS = 1000;

export class Connections {
  /** Tracks the large values that are being sent to clients, over both the native protocol and HTTP. */
  readonly lentValues: LentValues;
  /** The list for `keyval connections`. The gateways add their connections to it. */
  readonly listing: ConnectionList = new ConnectionList(() => this.nextId());
  readonly #context: NodeContext;
  readonly #uploads: Pick<ClientUploads, 'bytesOf'>;
  readonly #all: Map<number, Connection> = new Map();
  /** The unauthenticated connections, oldest first. */
  readonly #unauthenticated: Map<number, Connection> = new Map();
  /** The connections that have left `#unauthenticated` because they may stay silent, oldest first. */
  readonly #silent: Set<Connection> = new Set();
  readonly #share: FairShare;
  readonly #touch: () => number;
  readonly #clients: ClientCount = new ClientCount();
  #clientConnections = 0;
  readonly #clientShares: Shares;
  /**
   * Counts the connections of clients and those of relays, which are two for each relayed client. A relayed client
   * itself counts against the target node's limit.
   */
  readonly #fileShares: Shares;
  #lastId = 0;
  #lastSweepMs = 0;
  #crowded = false;

  /** `isCongested` returns true while the node has more requests in flight than it can complete soon. */
  constructor(context: NodeContext, uploads: Pick<ClientUploads, 'bytesOf'>, isCongested: () => boolean) {
    this.#context = context;
    this.#uploads = uploads;
    this.listing.addSource<Connection>({ connections: this, describe: (connection) => this.#describe(connection) });
    this.#clientShares = new Shares(context.access);
    this.#fileShares = new Shares(context.access);
    this.lentValues = new LentValues(context.ports.timers, context.memory);
    this.#touch = (): number => context.touch();
    this.#share = new FairShare((run) => context.ports.timers.atTurnEnd(run), isCongested, {
      monotonicMs: () => context.ports.clock.monotonicMs(),
      hurry: () => context.ports.turn.hurry(),
    });
  }

  nextId(): number {
    this.#lastId += 1;
    return this.#lastId;
  }

  /** Creates the connection for a channel that this node has dialled. The connection is not tracked yet. */
  dialled(channel: Channel, handler: FrameHandler, lengthMax: number): Connection {
    const connection = new Connection(this.nextId(), channel, this.#context.ports.turn, handler, this.#touch);
    connection.decoder.lengthMax = lengthMax;
    return connection;
  }

  of(id: number): Connection | null {
    return this.#all.get(id) ?? null;
  }

  get size(): number {
    return this.#all.size;
  }

  get clients(): number {
    return this.#clients.size;
  }

  /** The number of client connections. Each client has one or two. */
  get clientConnections(): number {
    return this.#clientConnections;
  }

  /**
   * Returns a description of the limit that prevents another connection from `client`, or null if the connection is
   * allowed. `client` is null if the connection sent no owner ID.
   */
  fullFor(client: string | null, user: number): string | null {
    const { connectionsMax } = this.#context.settings;
    const withoutFiles = this.lacksFiles(1, user);
    if (withoutFiles !== null) return withoutFiles;
    if (this.#clientShares.admits(user, 1, connectionsMax) || !this.#clients.countsAsNewClient(client)) return null;
    if (this.clients < connectionsMax)
      return `reserved the rest of its limit of ${connectionsMax} clients for other users; raise --max-connections`;
    return `reached its limit of ${connectionsMax} clients; raise --max-connections`;
  }

  /** Returns a description of the open-file limit if `count` more connections would exceed it, otherwise null. */
  lacksFiles(count: number, user: number): string | null {
    const { connectionsFit = Number.POSITIVE_INFINITY } = this.#context.settings;
    const fits = this.#fileShares.admits(user, count, connectionsFit);
    return fits ? null : 'reached its open-file limit and cannot accept more connections; raise ulimit -n';
  }

  /**
   * Closes all connections so that clients and peers reconnect. Clients still receive their queued replies, while links
   * to other nodes are closed immediately.
   */
  endAll(): void {
    for (const connection of [...this]) {
      if (connection.peer >= 0) connection.destroy();
      else if (!this.#mayStaySilent(connection)) connection.endSoon();
    }
  }

  /**
   * Closes the connections of `users`, which ends their lock waits, exports and imports. The clients then retry under
   * the current permissions.
   */
  dropUsers(users: ReadonlySet<User>): void {
    for (const connection of [...this])
      if (connection.user !== null && users.has(connection.user)) connection.destroy();
  }

  [Symbol.iterator](): IterableIterator<Connection> {
    return this.#all.values();
  }

  /** Registers an incoming connection as unauthenticated. `login` handles its frames until it has logged in. */
  accept(channel: Channel, login: FrameHandler): Connection {
    const { turn } = this.#context.ports;
    const connection = new Connection(this.nextId(), channel, turn, login, this.#touch, this.#share);
    if (this.#crowded) connection.pauseBytes = PAUSE_BYTES_CROWDED;
    this.#all.set(connection.id, connection);
    this.#unauthenticated.set(connection.id, connection);
    if (this.#unauthenticated.size > UNAUTHENTICATED_MAX) {
      const oldest = this.#unauthenticated.values().next().value as Connection;
      if (!this.retainIfSilent(oldest)) this.#evict(oldest);
    }
    return connection;
  }

  /** The limit on the connections of Redis clients, and separately on silent ones. Most files remain for others. */
  get redisConnectionsMax(): number {
    const { connectionsFit = Number.POSITIVE_INFINITY } = this.#context.settings;
    return Math.min(REDIS_CONNECTIONS_MAX, Math.ceil(connectionsFit / 4));
  }

  /** Returns whether a connection may stay silent, and if so, counts it as such. At the limit, it evicts the oldest. */
  retainIfSilent(connection: Connection): boolean {
    if (!this.#mayStaySilent(connection)) return false;
    if (this.#unauthenticated.delete(connection.id)) this.#silent.add(connection);
    if (this.#silent.size > this.redisConnectionsMax) this.evictUnauthenticated();
    return true;
  }

  /**
   * Returns true if the connection has sent nothing, and may belong to a Redis client that needs no AUTH. Such a client
   * may connect long before its first command (X16).
   */
  #mayStaySilent({ mayBeRedis, bytesIn, channel }: Connection): boolean {
    if (!mayBeRedis || bytesIn > 0 || channel.tlsFault) return false;
    const { access } = this.#context;
    if (access.isOpen) return isLoopback(channel.remoteAddress.replace(/:\d+$/, ''));
    return access.findByCertificate(channel.certificateName ?? null) !== undefined;
  }

  /**
   * Closes the oldest silent or else unauthenticated connection, and returns its remote address. Returns null, and
   * closes nothing, if there are fewer than two such connections.
   */
  evictUnauthenticated(): string | null {
    if (this.#silent.size + this.#unauthenticated.size < 2) return null;
    const [oldest] = this.#silent.size > 0 ? this.#silent : this.#unauthenticated.values();
    return this.#evict(oldest as Connection);
  }

  #evict(connection: Connection): string {
    this.#endWaitForLogin(connection);
    connection.destroy();
    return connection.channel.remoteAddress;
  }

  #awaitsLogin(connection: Connection): boolean {
    return this.#unauthenticated.has(connection.id) || this.#silent.has(connection);
  }

  #endWaitForLogin(connection: Connection): void {
    this.#unauthenticated.delete(connection.id);
    this.#silent.delete(connection);
  }

  /** Registers a connection that has logged in as a client. */
  welcomeClient(connection: Connection): void {
    this.#endWaitForLogin(connection);
    this.#clients.add(connection.client);
    this.#countClient(connection, 1);
    connection.lentValues = this.lentValues;
  }

  /** Counts `change` connections for a user, and the clients that `#clients` has gained or lost with them. */
  #countClient({ userId }: Connection, change: number): void {
    this.#clientShares.add(userId, this.#clients.size - this.#clientShares.used);
    this.#fileShares.add(userId, change);
    this.#clientConnections += change;
  }

  /** Registers an incoming or outgoing connection as a link to another node. */
  markAsPeerLink(connection: Connection): void {
    this.#endWaitForLogin(connection);
    this.#all.set(connection.id, connection);
  }

  /** Registers one of the two connections of a relay. */
  addRelayed(connection: Connection): void {
    this.markAsPeerLink(connection);
    this.#fileShares.add(connection.userId, 1);
  }

  relayedClosed(connection: Connection): void {
    this.#all.delete(connection.id);
    this.#fileShares.add(connection.userId, -1);
  }

  unauthenticatedClosed(connection: Connection): void {
    this.#endWaitForLogin(connection);
    this.#all.delete(connection.id);
  }

  clientClosed(connection: Connection): void {
    this.#clients.remove(connection.client);
    this.#countClient(connection, -1);
    this.#all.delete(connection.id);
  }

  linkClosed(connection: Connection): void {
    this.#all.delete(connection.id);
  }

  /** Resumes the connections that were held back by congestion, if the congestion has ended. */
  relieved(): void {
    this.#share.relieved();
  }

  /**
   * Closes stuck connections and enforces the limits on unsent data, at most once per second. Call it on every tick.
   */
  tick(): void {
    this.#share.tick();
    const { nowMs } = this.#context;
    if (nowMs - this.#lastSweepMs < SWEEP_MS) return;
    this.#lastSweepMs = nowMs;
    this.listing.sample(nowMs);
    for (const connection of this.#all.values()) {
      const reason = connection.overdue;
      if (reason !== null) this.#drop(connection, reason);
    }
    this.limitUnsent();
  }

  /** Enforces the limits on the unsent data of all clients, which are lower while the process is near its size. */
  limitUnsent(): void {
    const { bufferBytesMax } = this.#context.memory;
    let unsentBytes = 0;
    for (const connection of this.#all.values()) unsentBytes += connection.unsentClientBytes;
    const isCrowded = unsentBytes > Math.min(UNSENT_BYTES_CROWDED, bufferBytesMax / 4);
    if (isCrowded !== this.#crowded) this.#setCrowded(isCrowded);
    const excessBytes = unsentBytes - Math.min(UNSENT_BYTES_MAX, bufferBytesMax);
    if (excessBytes > 0) this.#dropLargest(excessBytes);
  }

  #setCrowded(crowded: boolean): void {
    this.#crowded = crowded;
    const pauseBytes = crowded ? PAUSE_BYTES_CROWDED : QUEUE_PAUSE_BYTES;
    for (const connection of this.#all.values()) connection.pauseBytes = pauseBytes;
  }

  /** Closes the connections with the largest backlogs, starting with those of the user that has the most in total. */
  #dropLargest(excessBytes: number): void {
    let left = excessBytes;
    const clients = [...this.#all.values()].filter((connection) => connection.unsentClientBytes > 0);
    const unsent = new Shares();
    for (const { userId, queue } of clients) unsent.add(userId, queue.queuedBytes);
    const totalOf = ({ userId, queue }: Connection): number => unsent.heldBy(userId) || queue.queuedBytes;
    clients.sort((a, b) => totalOf(b) - totalOf(a) || b.queue.queuedBytes - a.queue.queuedBytes);
    for (const connection of clients) {
      if (left <= 0) return;
      left -= connection.queue.queuedBytes;
      this.#drop(connection, 'the node has too many unsent replies, and this client has the largest backlog');
    }
  }

  /**
   * Closes a connection and logs the reason. Unauthenticated connections are not logged here, because they could flood
   * the log and the login handler already reports their failures.
   */
  #drop(connection: Connection, reason: string): void {
    if (this.#awaitsLogin(connection)) return connection.destroy();
    this.#context.log.write('warn', 'connection dropped', {
      from: connection.channel.remoteAddress,
      name: connection.name,
      reason,
      unsentBytes: connection.queue.queuedBytes,
    });
    connection.destroy();
  }

  /** Returns the reply to a request for the node's connections. */
  list(): ListedConnection[] {
    return this.listing.select(this.#context.nowMs);
  }

  #describe(connection: Connection): ConnectionDescription {
    const isUnauthenticated = this.#awaitsLogin(connection);
    return {
      id: connection.id,
      from: connection.channel.remoteAddress,
      name: connection.name,
      role: connection.peer >= 0 ? 'node' : isUnauthenticated ? 'stranger' : 'client',
      ageMs: Math.round(this.#context.nowMs - connection.openedAtMs),
      bytesIn: connection.bytesIn,
      unsentBytes: connection.queue.queuedBytes,
      memoryBytes: connection.memoryBytes + this.#uploads.bytesOf(connection),
      paused: connection.paused,
      tls: connection.channel.isTls === true,
      protocol: 'native',
      ...(connection.user !== null && { user: connection.user.name }),
    };
  }

  /** The memory held by the buffers of all connections, in bytes. */
  get memoryBytes(): number {
    let bytes = 0;
    for (const connection of this.#all.values()) bytes += connection.memoryBytes;
    return bytes;
  }
}

/**
 * Counts the connected clients for `--max-connections`. A client that holds locks opens a second connection for its
 * lease renewal thread. Both connections send the same owner ID in HELO and count as one client. Each further pair
 * counts as another client, so the number of connections is bounded too.
 */
export class ClientCount {
  size = 0;
  /** The number of open connections for each client's owner ID. */
  readonly #connections: Map<string, number> = new Map();

  /**
   * Returns whether another connection from `client` would increase the client count. `client` is null for a connection
   * that sent no owner ID, which always counts.
   */
  countsAsNewClient(client: string | null): boolean {
    return client === null || (this.#connections.get(client) ?? 0) % 2 === 0;
  }

  add(client: string | null): void {
    if (this.countsAsNewClient(client)) this.size += 1;
    if (client !== null) this.#connections.set(client, (this.#connections.get(client) ?? 0) + 1);
  }

  remove(client: string | null): void {
    const left = client === null ? 0 : (this.#connections.get(client) ?? 0) - 1;
    if (client !== null && left > 0) this.#connections.set(client, left);
    else if (client !== null) this.#connections.delete(client);
    if (this.countsAsNewClient(client)) this.size -= 1;
  }
}
