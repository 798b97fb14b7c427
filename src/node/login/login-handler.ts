/**
 * Handles the node's side of the login handshake for clients, users and other nodes.
 *
 * A rejected caller receives one FAIL frame and is disconnected. If the cluster has a secret, the node reveals nothing
 * about itself or the cluster until the caller has authenticated. Users can log in only as clients, and their requests
 * pass through a permission check.
 */

import { assert } from '../../base/assert.ts';
import { hexOf } from '../../base/bytes.ts';
import { IN_PROCESS } from '../../base/ports.ts';
import { type Code, codes, KeyvalError } from '../../errors.ts';
import { writeFail } from '../../protocol/client-codec.ts';
import { noCommonVersionText } from '../../protocol/error-texts.ts';
import { decodeHello, type Hello, HelloFlag, Role, type Ticket, type Welcome } from '../../protocol/hello-codec.ts';
import {
  CLIENT_FRAME_LENGTH_MAX,
  LOGIN_FRAME_LENGTH_MAX,
  LOGIN_TIMEOUT_MS,
  PROTOCOL_VERSION,
  PROTOCOL_VERSION_OLDEST,
} from '../../protocol/limits.ts';
import { Callee } from '../../protocol/login.ts';
import { FAIL, HELO, opcodeName, PROV } from '../../protocol/opcode.ts';
import { SecretGuesses } from '../access/secret-guesses.ts';
import type { User } from '../access/user.ts';
import type { Actor } from '../audit/audit-trail.ts';
import { type Connection, type FrameHandler, NO_OWNER } from '../connection/connection.ts';
import type { Connections } from '../connection/connections.ts';
import { checkCalled, checkPeerHello } from '../connection/peer-hello.ts';
import type { NodeContext } from '../context.ts';
import type { Links } from '../peers/links.ts';
import type { NodeSettings } from '../settings.ts';
import { RejectionLog } from './rejection-log.ts';
import { Relay } from './relay.ts';
import { UserCallee } from './user-callee.ts';

/**
 * The request handlers for logged-in clients: `unlimited` for clients with full access, and `ofUsers` for clients whose
 * permissions must be checked.
 */
export interface ClientHandlers {
  readonly unlimited: FrameHandler;
  readonly ofUsers: FrameHandler;
}

interface Pending {
  readonly callee: Callee | UserCallee;
  readonly hello: Hello;
  isProven: boolean;
}

export class LoginHandler implements FrameHandler {
  readonly #context: NodeContext;
  readonly #connections: Connections;
  readonly #requests: ClientHandlers;
  readonly #links: Pick<Links, 'accepted' | 'get'>;
  readonly #pending: Map<number, Pending> = new Map();
  readonly #guesses: SecretGuesses;
  /**
   * Rejected logins are logged with separate rate limits, so that unauthenticated callers cannot crowd out the messages
   * about authenticated ones.
   */
  readonly #unauthenticatedLog: RejectionLog;
  readonly #authenticatedLog: RejectionLog;
  readonly byGateways: RejectionLog;

  /**
   * After a successful login, client connections are passed to `requests` and connections from other nodes to `links`.
   */
  constructor(
    context: NodeContext,
    connections: Connections,
    requests: ClientHandlers,
    links: Pick<Links, 'accepted' | 'get'>,
  ) {
    this.#context = context;
    this.#connections = connections;
    this.#requests = requests;
    this.#links = links;
    this.#guesses = new SecretGuesses(context.ports.clock);
    this.#unauthenticatedLog = new RejectionLog(context.log, context.nowMs);
    this.#authenticatedLog = new RejectionLog(context.log, context.nowMs);
    this.byGateways = new RejectionLog(context.log, context.nowMs);
  }

  /** Logs the summaries of rejected logins when they are due. Call it on every tick. */
  tick(): void {
    this.#unauthenticatedLog.tick(this.#context.nowMs);
    this.#authenticatedLog.tick(this.#context.nowMs);
    this.byGateways.tick(this.#context.nowMs);
  }

  frame(connection: Connection): void {
    try {
      this.#step(connection);
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      this.#reject(connection, error);
    }
  }

  #step(connection: Connection): void {
    const { decoder } = connection;
    const body = decoder.buffer.slice(decoder.bodyStart, decoder.bodyEnd);
    const pending = this.#pending.get(connection.id);
    if (decoder.opcode === HELO && pending === undefined) return this.#onHello(connection, body);
    if (decoder.opcode === PROV && pending !== undefined) {
      const called = this.#verifyProof(connection, pending, body);
      pending.isProven = true;
      if (called !== '') checkCalled(called, this.#context.settings.address);
      return this.#welcome(connection, pending.callee, pending.hello);
    }
    throw new KeyvalError(
      'KV_BAD_FRAME',
      `expected ${pending ? 'PROV' : 'HELO'} during login, got ${opcodeName(decoder.opcode)}`,
    );
  }

  /**
   * Verifies the caller's authentication proof, with a rate limit on guessing the secret (`Access` limits password
   * guesses). Returns the address of the node that the caller meant to reach, or '' if the proof contains none.
   */
  #verifyProof({ channel }: Connection, { callee, hello }: Pending, body: Uint8Array): string {
    if (callee instanceof UserCallee) return callee.proof(body);
    const { clusterId } = this.#context.identity;
    const called = this.#guesses.attempt(channel.remoteAddress, hello, clusterId, () => callee.proof(body));
    const isClient = hello.peer === null && hello.onBehalfOf === undefined;
    if (callee.usedAcceptSecret && isClient) this.#context.access.onAcceptedSecret?.(channel.remoteAddress, hello.name);
    return called;
  }

  #onHello(connection: Connection, body: Uint8Array): void {
    const { settings, ports, stopping, access } = this.#context;
    const hello = decodeHello(body);
    const { tlsFault } = connection.channel;
    if (tlsFault) throw new KeyvalError('KV_TLS', tlsFault);
    const { secret, address } = settings;
    if (stopping) {
      throw new KeyvalError(
        'KV_STOPPING',
        `${secret === null ? address : 'the node'} is stopping; connect to another node`,
      );
    }
    checkHello(hello, secret === null);
    const callee =
      hello.user !== undefined && access.hasUsers
        ? new UserCallee(hello.user, connection.channel, access, ports.random)
        : new Callee(secret, ports.crypto, ports.random, settings.acceptSecret);
    this.#pending.set(connection.id, { callee, hello, isProven: false });
    const version = hello.peer === null ? null : this.#versionFor(hello);
    if (callee.hello(body, version, connection.frames)) this.#welcome(connection, callee, hello);
  }

  /** Returns the protocol version of the connection. */
  #versionFor({ version }: Hello): number {
    return Math.min(version, this.#context.settings.own.protocolVersion);
  }

  #welcome(connection: Connection, callee: Callee | UserCallee, hello: Hello): void {
    const { settings, identity, incarnation, table, control } = this.#context;
    checkCluster(hello, settings);
    const user = callee instanceof UserCallee ? callee.user : this.#relayedUser(hello);
    connection.userId = this.#context.access.userIdOf(user, hello.name);
    if (this.#wantsRelay(hello)) return this.#relay(connection, callee, hello, user);
    const owner = user === null ? hello.owner : this.#bind(connection, user, hello.owner as Uint8Array);
    const client = owner === null ? null : hexOf(owner);
    if (hello.peer !== null) checkPeerHello(hello.peer, hello.version, identity);
    else if (connection.channel.remoteAddress !== IN_PROCESS) {
      const full = this.#connections.fullFor(client, connection.userId);
      if (full !== null) throw new KeyvalError('KV_OVERLOADED', `${settings.address} has ${full}`);
    }
    connection.loggedIn();
    connection.name = nameOf(hello, user);
    connection.client = client;
    connection.actor = actorOf(connection, hello, user);
    connection.owner = client ?? NO_OWNER;
    connection.routes = (hello.flags & HelloFlag.routes) !== 0;
    connection.decoder.lengthMax = CLIENT_FRAME_LENGTH_MAX;
    const { nodeId, clusterId, address } = identity;
    const version = this.#versionFor(hello);
    connection.decoder.acceptsLongFrames = connection.actor === null;
    const commander = control.commanderAddress ?? '';
    const maxLeaseMs = this.#context.clusterMap?.settings.maxLeaseMs ?? 0;
    const tickets = connection.routes ? { tickets: issueTickets(this.#context) } : {};
    callee.welcome(
      { version, incarnation, table, nodeId, clusterId, address, commander, maxLeaseMs, ...tickets },
      connection.frames,
    );
    if (hello.peer === null) this.#welcomeClient(connection);
    else this.#welcomePeer(connection, { ...hello, version });
    this.#pending.delete(connection.id);
  }

  /**
   * Returns the user on whose behalf a relaying node has opened this connection, or null. That node has authenticated
   * with the secret, so naming a user can only reduce its permissions.
   */
  #relayedUser({ onBehalfOf }: Hello): User | null {
    return onBehalfOf ? this.#context.access.byName(onBehalfOf) : null;
  }

  /** Returns whether the client asks to be relayed to another member. A relayed connection is never relayed again. */
  #wantsRelay({ target, onBehalfOf }: Hello): boolean {
    return target !== undefined && target !== this.#context.settings.address && onBehalfOf === undefined;
  }

  #relay(client: Connection, callee: Callee | UserCallee, hello: Hello, user: User | null): void {
    const full = this.#connections.lacksFiles(2, client.userId);
    if (full !== null) throw new KeyvalError('KV_OVERLOADED', `${this.#context.settings.address} has ${full}`);
    const target = hello.target as string;
    this.#pending.delete(client.id);
    client.loggedIn();
    client.user = user;
    client.name = nameOf(hello, user);
    const sendWelcome = (welcome: Welcome): void => callee.welcome(welcome, client.frames);
    const peer = this.#context.table.members.includes(target) ? this.#links.get(target) : null;
    new Relay(this.#context, this.#connections, { client, hello, target, sendWelcome }).start(peer);
  }

  /** Binds the connection to `user` and returns the user-specific prefix for its session IDs. */
  #bind(connection: Connection, user: User, claimed: Uint8Array): Uint8Array {
    const owner = this.#context.access.ownerOf(user, claimed);
    connection.user = user;
    connection.alias = { claimed: hexOf(claimed), owner };
    return owner;
  }

  #welcomeClient(connection: Connection): void {
    connection.handler = connection.user === null ? this.#requests.unlimited : this.#requests.ofUsers;
    this.#connections.welcomeClient(connection);
  }

  /**
   * Passes an authenticated connection from another node to `Links`. Call it after writing WLCM, because the link may
   * send frames immediately.
   * @throws KeyvalError if `Links` rejects the peer.
   */
  #welcomePeer(connection: Connection, hello: Hello): void {
    const { frames } = connection;
    const { length } = frames;
    try {
      this.#links.accepted(connection, hello);
    } catch (error) {
      assert(frames.length === length, 'login: no frame may be written to a rejected peer');
      frames.abandon();
      throw error;
    }
  }

  #reject(connection: Connection, error: KeyvalError): void {
    this.#fail(connection, connection.decoder.messageId, error.code, error.message);
    connection.endSoon();
  }

  badLength(connection: Connection, length: number): void {
    const text = `invalid frame length ${length}; before login, frames must be 8 to ${LOGIN_FRAME_LENGTH_MAX} bytes`;
    this.#fail(connection, 0, 'KV_BAD_FRAME', connection.channel.tlsFault ?? text);
  }

  #fail(connection: Connection, messageId: number, code: Code, message: string): void {
    connection.loggedIn(); // The login has failed, so its timeout is no longer needed.
    writeFail(connection.frames, FAIL, messageId, codes[code].wire, message);
    const isProven = this.#pending.get(connection.id)?.isProven === true;
    (isProven ? this.#authenticatedLog : this.#unauthenticatedLog).refused(
      connection.channel.remoteAddress,
      code,
      message,
    );
  }

  /** Logs a connection that was closed before its login because the node has too many connections. */
  turnedAway(from: string): void {
    this.#unauthenticatedLog.refused(
      from,
      'KV_OVERLOADED',
      'this node has reached its open-file limit and cannot accept more connections; raise ulimit -n',
    );
  }

  get rejections(): number {
    return this.#unauthenticatedLog.total + this.#authenticatedLog.total + this.byGateways.total;
  }

  /** Closes a connection that has not logged in within the timeout. */
  onLoginTimeout(connection: Connection): void {
    if (connection.channel.tlsFault && connection.bytesIn === 0) return connection.destroy();
    this.#fail(connection, 0, 'KV_DEADLINE', `no login within ${LOGIN_TIMEOUT_MS} ms`);
    // A client that has sent nothing may speak HTTP or RESP, and would take the frame for its first reply.
    if (connection.bytesIn === 0) connection.frames.abandon();
    connection.endSoon();
  }

  closed(connection: Connection): void {
    const { tlsFault, remoteAddress } = connection.channel;
    if (tlsFault && connection.bytesIn === 0) this.#unauthenticatedLog.refused(remoteAddress, 'KV_TLS', tlsFault);
    this.#pending.delete(connection.id);
    this.#connections.unauthenticatedClosed(connection);
  }
}

/** The maximum number of tickets for one login. It limits the cost on a node with very many partitions. */
const TICKETS_MAX = 256;

/** Returns the tickets for first writes (R31). A follower that is catching up could not check one after a failover. */
function issueTickets({ primaries }: NodeContext): Map<number, Ticket> {
  const tickets = new Map<number, Ticket>();
  for (const one of primaries) {
    if (one?.writable && one.primary.followers.every(({ mustHold }) => mustHold))
      tickets.set(one.id, { epoch: one.epoch, timeMs: one.logTimeMs() });
    if (tickets.size === TICKETS_MAX) break;
  }
  return tickets;
}

/**
 * Returns the client as the audit trail names it, or null for a node's internal client. Only a caller that has logged
 * in with the secret can be a node, so a user can neither hide from the trail nor claim another address.
 */
function actorOf({ channel }: Connection, hello: Hello, user: User | null): Actor | null {
  if (user === null && (hello.flags & HelloFlag.internal) !== 0) return null;
  const address = (hello.user === undefined && hello.origin) || channel.remoteAddress;
  return { user, address, protocol: 'native', client: hello.name };
}

function nameOf({ name }: Hello, user: User | null): string {
  return user === null ? name : `${user.name}@${name}`;
}

/**
 * Validates the protocol versions and the role in a HELO frame. `isOpen` is true if the cluster has no secret, in which
 * case the error may reveal which versions this node supports.
 */
function checkHello(hello: Hello, isOpen: boolean): void {
  if (hello.versionOldest > PROTOCOL_VERSION || hello.version < PROTOCOL_VERSION_OLDEST) {
    throw new KeyvalError('KV_VERSION', noCommonVersionText(hello.versionOldest, hello.version, isOpen));
  }
  if (hello.role > Role.liveness) throw new KeyvalError('KV_BAD_REQUEST', `HELO: unknown role ${hello.role}`);
}

function checkCluster(hello: Hello, settings: NodeSettings): void {
  if (hello.cluster !== settings.cluster) {
    throw new KeyvalError(
      'KV_WRONG_CLUSTER',
      `this node belongs to the cluster '${settings.cluster}', but the caller requested '${hello.cluster}'; check --cluster`,
    );
  }
}
