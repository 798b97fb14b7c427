/** Serves the Redis protocol on a node. It admits connections and holds what they share. */
import { isLoopback } from '../base/address.ts';
import type { Channel, ChannelHandler, TimerHandle } from '../base/ports.ts';
import { DATABASE_PREFIXES } from '../base/redis-databases.ts';
import { Shares } from '../base/shares.ts';
import { KeyvalError } from '../errors.ts';
import type { Clients } from '../gateway/clients.ts';
import { SUPERUSER } from '../node/access/access.ts';
import type { User } from '../node/access/user.ts';
import type { RedisQuery } from '../node/admin/redis-queries.ts';
import type { RedisStats } from '../node/connection/request-stats.ts';
import type { TrafficSampler } from '../node/connection/traffic-sampler.ts';
import type { Node } from '../node/node.ts';
import { LOGIN_TIMEOUT_MS } from '../protocol/limits.ts';
import { delay } from '../waiting.ts';
import { Buffers } from './buffers.ts';
import { Connection } from './connection.ts';
import { Cursors } from './cursors.ts';
import { OutageError, RestrictionError, replyOfError } from './errors.ts';
import { Executor } from './execution/executor.ts';
import { NativeKeys } from './execution/native-keys.ts';
import { Transactions } from './execution/transactions.ts';
import { hasWaves } from './execution/waves.ts';
import { ListWaits } from './list-waits.ts';
import { Listings } from './listings.ts';
import { OtherNodes } from './other-nodes.ts';
import { Broker } from './pubsub/broker.ts';
import { Census } from './pubsub/census.ts';
import { bytesOfText, type Reply, ReplyError } from './reply.ts';
import { Scripts } from './scripts.ts';
import { LimitedWarning } from './warnings.ts';

export interface RedisSettings {
  readonly crossSlot: 'reject' | 'split';
  /** Undefined for the default, which is `strict` once the cluster's version has waves. */
  readonly order: 'slot' | 'strict' | undefined;
  readonly allowsFlush: boolean;
}

const UNAUTHENTICATED_MAX = 1024;
/** The interval between checks. Timeouts are counted in checks, so that a stall of the node is not blamed on clients. */
const CHECK_MS = 250;
/** How long a connection whose input has ended may take to receive its replies and close. */
const CLOSING_MS = 30_000;
const CLOSE_POLL_MS = 5;

export class RedisGateway {
  readonly node: Node;
  readonly settings: RedisSettings;
  readonly clients: Clients;
  readonly keys: NativeKeys;
  readonly transactions: Transactions;
  readonly executor: Executor;
  readonly scripts: Scripts;
  readonly broker: Broker;
  readonly census: Census;
  readonly cursors: Cursors;
  readonly listings: Listings;
  readonly listWaits: ListWaits;
  readonly buffers: Buffers;
  readonly stats: RedisStats;
  readonly sampler: TrafficSampler;
  /** The number of connections so far, which is also the ID of the latest. */
  acceptedCount = 0;
  readonly #connections: Set<Connection> = new Set();
  /** The connections that have not logged in, oldest first, with the milliseconds that they have left. */
  readonly #unauthenticated: Map<Connection, number> = new Map();
  /** The connections whose input has ended, with the milliseconds that they have left. */
  readonly #closing: Map<Connection, number> = new Map();
  /** For each connection that has logged in, the user against whose share it counts. */
  readonly #admitted: Map<Connection, number> = new Map();
  readonly #shares: Shares = new Shares();
  #timer: TimerHandle | null = null;
  #isClosing = false;
  readonly #rejections: LimitedWarning;

  constructor(node: Node, settings: RedisSettings, clients: Clients) {
    this.node = node;
    this.settings = settings;
    this.clients = clients;
    this.stats = node.requestStats.redis;
    this.sampler = node.requestStats.sampler;
    this.#rejections = new LimitedWarning(node.context, 'Redis command rejected');
    this.buffers = new Buffers(node.context, this.#connections);
    this.keys = new NativeKeys(node, clients);
    this.transactions = new Transactions(node, this.keys);
    this.broker = new Broker(node.context, clients);
    this.executor = new Executor(node.context, this.keys, this.transactions, this.toReply);
    const others = new OtherNodes(node.context, clients);
    this.scripts = new Scripts(node.context.ports.clock, others);
    this.census = new Census(node.context, this.broker, others);
    this.cursors = new Cursors(node.context.ports, others);
    this.listings = new Listings(node.context.ports, clients, this.keys);
    this.listWaits = new ListWaits(node.context, clients);
    node.connections.listing.addSource({ connections: this.#connections, describe: (one) => one.describe() });
    node.onRedisQuery = this.#onQuery.bind(this);
  }

  /** Serves a query from the gateway of another node. */
  #onQuery({ action, user, id }: RedisQuery): unknown {
    if (action === 'get-cursor') return this.cursors.use(user, id);
    if (action === 'get-script') return this.scripts.get({ name: user }, id)?.source;
    return action === 'flush-scripts' ? this.scripts.forget({ name: user }) : this.census.onQuery(action, id);
  }

  /** True if all commands of a connection take effect in order (X7). */
  get isStrict(): boolean {
    const { order } = this.settings;
    return order === undefined ? hasWaves(this.node.context) : order === 'strict';
  }

  get connections(): ReadonlySet<Connection> {
    return this.#connections;
  }

  /** Counts a reply if it is a new restriction. Cache libraries ignore errors, so it also logs the cause. */
  countRejection(reply: Reply, from: string, command: string, prefix: string): void {
    if (!(reply instanceof RestrictionError) || reply.isCounted) return;
    reply.isCounted = true;
    const total = ++this.stats.rejections;
    const database = DATABASE_PREFIXES.indexOf(prefix);
    this.#rejections.write({ command, database, reason: reply.reason }, { from, total });
  }

  /** Returns the reply for an error, and logs an error that is a bug. */
  readonly toReply = (error: unknown): ReplyError => {
    const reply = replyOfError(error);
    if (reply !== null) return reply;
    this.node.context.log.write('error', 'Redis command failed', { stack: `${(error as Error).stack}` });
    return new OutageError(
      true,
      "internal error; this is a bug in keyval, please report it with the error from the node's log",
    );
  };

  /** Takes over a connection that has started with a Redis command. */
  accept(channel: Channel): ChannelHandler {
    const connection = new Connection(this, channel, ++this.acceptedCount);
    this.#connections.add(connection);
    this.stats.connections = this.#connections.size;
    this.#timer ??= this.node.context.ports.timers.after(CHECK_MS, () => this.#check());
    const fault = this.#faultOf(channel, connection);
    if (fault === null) this.onReset(connection);
    else {
      this.node.refusedByGateway(channel.remoteAddress, new KeyvalError('KV_UNAUTHORIZED', fault));
      this.#awaitLogin(connection);
      connection.fail(new ReplyError(`DENIED ${bytesOfText(fault)}`));
    }
    if (this.#isClosing) connection.endInput();
    return connection;
  }

  /** Returns the reason why a client may not even log in, or null if there is none (X16). */
  #faultOf({ tlsFault }: Channel, { remoteHost }: Connection): string | null {
    if (tlsFault || !this.node.context.access.isOpen || isLoopback(remoteHost)) return tlsFault ?? null;
    return 'Redis clients on other machines must log in; start the node with --users or --secret-file';
  }

  /** Starts a connection's session, which needs no AUTH on a node without a secret or with a user's certificate. */
  onReset(connection: Connection): void {
    const { access } = this.node.context;
    this.broker.forget(connection);
    this.#release(connection);
    this.#awaitLogin(connection);
    const user = access.isOpen ? SUPERUSER : access.findByCertificate(connection.certificateName);
    try {
      if (user !== undefined) connection.logIn(user);
    } catch (error) {
      connection.fail(new ReplyError(`ERR ${(error as Error).message}`));
    }
  }

  #awaitLogin(connection: Connection): void {
    if (!this.#unauthenticated.has(connection)) this.#unauthenticated.set(connection, LOGIN_TIMEOUT_MS);
    const [oldest] = this.#unauthenticated.keys();
    const { connectionsFit = Number.POSITIVE_INFINITY } = this.node.context.settings;
    if (this.#unauthenticated.size <= Math.min(UNAUTHENTICATED_MAX, Math.ceil(connectionsFit / 8))) return;
    this.#unauthenticated.delete(oldest as Connection);
    oldest?.destroy();
  }

  /** @throws KeyvalError KV_OVERLOADED if the node or the user has too many connections. */
  admit(connection: Connection, user: User): void {
    const share = this.node.context.access.shareOf(user);
    if (this.#admitted.get(connection) === share || !this.#connections.has(connection)) return;
    if (!this.#shares.admits(share, 1, this.node.connections.redisConnectionsMax)) {
      this.stats.rejectedConnections += 1;
      throw new KeyvalError('KV_OVERLOADED', 'max number of clients reached');
    }
    this.#release(connection);
    this.#unauthenticated.delete(connection);
    this.#admitted.set(connection, share);
    this.#shares.add(share, 1);
  }

  #release(connection: Connection): void {
    const share = this.#admitted.get(connection);
    if (share !== undefined) this.#shares.add(share, -1);
    this.#admitted.delete(connection);
  }

  closeRevoked(connection: Connection): void {
    connection.fail(new ReplyError('NOAUTH the user was removed, or its password has changed'));
  }

  onInputEnded(connection: Connection): void {
    this.broker.forget(connection);
    if (this.#connections.has(connection) && !this.#closing.has(connection)) this.#closing.set(connection, CLOSING_MS);
  }

  /** Forgets a closed connection whose commands have ended. */
  remove(connection: Connection): void {
    for (const table of [this.#connections, this.#unauthenticated, this.#closing]) table.delete(connection);
    this.#release(connection);
    this.buffers.count(connection, 0, 0);
    this.stats.connections = this.#connections.size;
    if (this.#connections.size > 0) return;
    this.#timer?.cancel();
    this.#timer = null;
  }

  #check(): void {
    this.#timer = this.node.context.ports.timers.after(CHECK_MS, () => this.#check());
    this.buffers.rotate();
    this.broker.checkRelay();
    for (const timeouts of [this.#unauthenticated, this.#closing]) {
      for (const [connection, leftMs] of timeouts) {
        if (leftMs > 0) timeouts.set(connection, leftMs - CHECK_MS);
        else connection.destroy();
      }
    }
    if (!this.node.context.access.hasUsers) return;
    for (const connection of this.#admitted.keys())
      if (!connection.user.isValid && !this.#closing.has(connection)) this.closeRevoked(connection);
    this.broker.checkPermissions();
  }

  /** Gives the commands that have started `graceMs` to finish, and closes all connections. */
  async close(graceMs: number): Promise<void> {
    this.#isClosing = true;
    for (const connection of this.#connections) connection.endInput();
    for (let ms = 0; ms < graceMs && this.#connections.size > 0; ms += CLOSE_POLL_MS)
      await delay(this.node.context.ports.timers, CLOSE_POLL_MS);
    for (const connection of this.#connections) connection.destroy();
    await this.clients.close();
    this.#timer?.cancel();
  }
}
