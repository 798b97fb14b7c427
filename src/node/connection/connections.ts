/**
 * All connections of a node: those that have not logged in, clients, and links to other nodes. Bounds what they may hold
 * together, and drops those that keep others waiting.
 */
import type { Channel } from '../../base/ports.ts';
import type { ConnectionFacts } from '../../protocol/node-facts.ts';
import type { User } from '../access/user.ts';
import type { NodeContext } from '../context.ts';
import type { NodeSettings } from '../settings.ts';
import { ClientCount } from './client-count.ts';
import type { ClientUploads } from './client-uploads.ts';
import { Connection, type FrameHandler, QUEUE_PAUSE_BYTES } from './connection.ts';
import { FairShare } from './fair-share.ts';
import { LentValues } from './lent-values.ts';

/** Connections that have not logged in; one more pushes out the oldest, so that idle ones never lock others out. */
export const STRANGERS_MAX = 2000;
/** Above so much unsent to all clients together, each is read only while it has little unsent. */
export const UNSENT_BYTES_CROWDED: number = 64 * 1024 * 1024;
export const PAUSE_BYTES_CROWDED: number = 64 * 1024;
/** Above this, those with the most unsent are dropped. */
export const UNSENT_BYTES_MAX: number = 512 * 1024 * 1024;
/** Connections are looked at this often. */
const SWEEP_MS = 1000;
/** Connections that a listing shows, those that hold most first. */
const LISTED_MAX = 100;

/** How many clients, and connections of clients, there may be. */
export type Room = Pick<NodeSettings, 'connectionsMax' | 'connectionsFit'>;

export class Connections {
  /** Of these connections and those of HTTP. */
  readonly lentValues: LentValues;
  readonly #context: NodeContext;
  readonly #uploads: Pick<ClientUploads, 'bytesOf'>;
  readonly #all: Map<number, Connection> = new Map();
  /** In the order in which they came. */
  readonly #strangers: Map<number, Connection> = new Map();
  readonly #share: FairShare;
  readonly #touch: () => number;
  readonly #clients: ClientCount = new ClientCount();
  #clientConnections = 0;
  /** Two for each client that this node relays. The target counts the client. */
  #relayedConnections = 0;
  #lastId = 0;
  #lastSweepMs = 0;
  #crowded = false;

  /** `isCongested`: more is under way than can be finished soon. */
  constructor(context: NodeContext, uploads: Pick<ClientUploads, 'bytesOf'>, isCongested: () => boolean) {
    this.#context = context;
    this.#uploads = uploads;
    this.lentValues = new LentValues(context.ports.timers);
    this.#touch = (): number => context.touch();
    this.#share = new FairShare((run) => context.ports.timers.atTurnEnd(run), isCongested);
  }

  nextId(): number {
    this.#lastId += 1;
    return this.#lastId;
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

  /** Those of clients: each has one or two. */
  get clientConnections(): number {
    return this.#clientConnections;
  }

  /** Why `client` gets no further connection; null: it does. A client that is null has not said whose it is. */
  fullFor(client: string | null): string | null {
    const { connectionsMax } = this.#context.settings;
    const withoutFiles = this.lacksFiles(1);
    if (withoutFiles !== null) return withoutFiles;
    if (this.clients < connectionsMax || !this.#clients.countsAgain(client)) return null;
    return `its ${connectionsMax} clients (--max-connections; the two connections of one count once)`;
  }

  /** Returns the reason why `count` more connections do not fit the limit on open files, or null if they do. */
  lacksFiles(count: number): string | null {
    const { connectionsFit = Number.POSITIVE_INFINITY } = this.#context.settings;
    const fits = this.#clientConnections + this.#relayedConnections + count <= connectionsFit;
    return fits ? null : 'as many connections as it may open files for (ulimit -n)';
  }

  /** All are to come anew: clients get what was written to them, links nothing more. */
  endAll(): void {
    for (const connection of [...this]) {
      if (connection.peer >= 0) connection.destroy();
      else connection.endSoon();
    }
  }

  /** What these users have under way (waits, exports, loads) ends. Their clients ask again, under the rights that hold now. */
  dropUsers(users: ReadonlySet<User>): void {
    for (const connection of [...this])
      if (connection.user !== null && users.has(connection.user)) connection.destroy();
  }

  [Symbol.iterator](): IterableIterator<Connection> {
    return this.#all.values();
  }

  /** Somebody has connected; `login` finds out who. */
  accept(channel: Channel, login: FrameHandler): Connection {
    const { turn } = this.#context.ports;
    const connection = new Connection(this.nextId(), channel, turn, login, this.#touch, this.#share);
    if (this.#crowded) connection.pauseBytes = PAUSE_BYTES_CROWDED;
    this.#all.set(connection.id, connection);
    this.#strangers.set(connection.id, connection);
    if (this.#strangers.size > STRANGERS_MAX) this.pushOutStranger();
    return connection;
  }

  /** Closes the oldest connection without a login, unless it is the only one. Gives its address, or null. */
  pushOutStranger(): string | null {
    const [oldest, next] = this.#strangers.values();
    if (oldest === undefined || next === undefined) return null;
    this.#strangers.delete(oldest.id);
    oldest.destroy();
    return oldest.channel.remoteAddress;
  }

  /** It is a client from now on. */
  welcomeClient(connection: Connection): void {
    this.#strangers.delete(connection.id);
    this.#clients.add(connection.client);
    connection.lentValues = this.lentValues;
    this.#clientConnections += 1;
  }

  /** It is a link to another node, from now on or because this node has opened it. */
  keepLink(connection: Connection): void {
    this.#strangers.delete(connection.id);
    this.#all.set(connection.id, connection);
  }

  /** Registers one of the two connections of a relay. */
  addRelayed(connection: Connection): void {
    this.keepLink(connection);
    this.#relayedConnections += 1;
  }

  relayedClosed(connection: Connection): void {
    this.#all.delete(connection.id);
    this.#relayedConnections -= 1;
  }

  strangerClosed(connection: Connection): void {
    this.#strangers.delete(connection.id);
    this.#all.delete(connection.id);
  }

  clientClosed(connection: Connection): void {
    this.#clients.remove(connection.client);
    this.#clientConnections -= 1;
    this.#all.delete(connection.id);
  }

  linkClosed(connection: Connection): void {
    this.#all.delete(connection.id);
  }

  /** Something under way has been finished: those who wait may go on. */
  relieved(): void {
    this.#share.relieved();
  }

  /** To be called often; looks at all connections now and then. */
  tick(): void {
    this.#share.tick();
    const { nowMs } = this.#context;
    if (nowMs - this.#lastSweepMs < SWEEP_MS) return;
    this.#lastSweepMs = nowMs;
    let unsentBytes = 0;
    for (const connection of this.#all.values()) {
      const reason = connection.overdue;
      if (reason !== null) this.#drop(connection, reason);
      else if (connection.peer < 0) unsentBytes += connection.queue.queuedBytes;
    }
    if (unsentBytes > UNSENT_BYTES_CROWDED !== this.#crowded) this.#setCrowded(!this.#crowded);
    if (unsentBytes > UNSENT_BYTES_MAX) this.#dropLargest(unsentBytes);
  }

  #setCrowded(crowded: boolean): void {
    this.#crowded = crowded;
    const pauseBytes = crowded ? PAUSE_BYTES_CROWDED : QUEUE_PAUSE_BYTES;
    for (const connection of this.#all.values()) connection.pauseBytes = pauseBytes;
  }

  #dropLargest(unsentBytes: number): void {
    let left = unsentBytes;
    const clients = [...this.#all.values()].filter((connection) => connection.peer < 0);
    for (const connection of clients.sort((a, b) => b.queue.queuedBytes - a.queue.queuedBytes)) {
      if (left <= UNSENT_BYTES_MAX) return;
      left -= connection.queue.queuedBytes;
      this.#drop(connection, 'it has most of the unread replies, and there are too many');
    }
  }

  /** Of strangers nothing is said: they come in any number, and the login has told what there is to tell. */
  #drop(connection: Connection, reason: string): void {
    if (this.#strangers.has(connection.id)) return connection.destroy();
    this.#context.log.write('warn', 'connection dropped', {
      from: connection.channel.remoteAddress,
      name: connection.name,
      reason,
      unsentBytes: connection.queue.queuedBytes,
    });
    connection.destroy();
  }

  /** Those that hold most, largest first. */
  list(): ConnectionFacts[] {
    return [...this.#all.values()]
      .map((connection) => this.#factsOf(connection))
      .sort((a, b) => b.memoryBytes - a.memoryBytes || a.id - b.id)
      .slice(0, LISTED_MAX);
  }

  #factsOf(connection: Connection): ConnectionFacts {
    const stranger = this.#strangers.has(connection.id);
    return {
      id: connection.id,
      from: connection.channel.remoteAddress,
      name: connection.name,
      role: connection.peer >= 0 ? 'node' : stranger ? 'stranger' : 'client',
      ageMs: Math.round(this.#context.nowMs - connection.openedAtMs),
      framesIn: connection.framesIn,
      bytesIn: connection.bytesIn,
      unsentBytes: connection.queue.queuedBytes,
      memoryBytes: connection.memoryBytes + this.#uploads.bytesOf(connection),
      paused: connection.paused,
      tls: connection.channel.isTls === true,
    };
  }

  /** Memory that all of them hold. */
  get memoryBytes(): number {
    let bytes = 0;
    for (const connection of this.#all.values()) bytes += connection.memoryBytes;
    return bytes;
  }
}
