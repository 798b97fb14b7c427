/**
 * The client's link to one node. It maintains one authenticated connection, reconnects when that connection is lost,
 * and matches replies to requests. It is independent of keys and partitions.
 *
 * A link is identified by the node's advertised address, which the node reports at login. The connection may have been
 * opened at any endpoint, and another node may relay it (R25). A link to an endpoint that was passed to `connect` but
 * is not a member's address is a seed: it accepts whichever node responds and transfers its connection to that node's
 * link.
 */
import { hexOf, readU16, readU32 } from '../../base/bytes.ts';
import type {
  Clock,
  Crypto,
  ProcessExit,
  Random,
  TimerHandle,
  Timers,
  TlsSettings,
  Transport,
} from '../../base/ports.ts';
import type { Turn } from '../../base/turn.ts';
import { KeyvalError } from '../../errors.ts';
import { LIMITS_BYTES, LIMITS_OTHER, LIMITS_REQUEST } from '../../protocol/client-codec.ts';
import { isCopy } from '../../protocol/copy-codec.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { decodeTable, type RoutingTable, type Welcome } from '../../protocol/hello-codec.ts';
import { checkTable, decodeFail } from '../../protocol/login.ts';
import { COPY, FAIL, LMTS, LOST, opcodeName, PING, TABL, WNTD } from '../../protocol/opcode.ts';
import type { WriterQueue } from '../../protocol/writer-queue.ts';
import { Backoff, withTimeout } from '../../waiting.ts';
import type { UserLogin } from '../input/user-login.ts';
import type { RenewalHost } from '../renewal/work.ts';
import type { Operation } from '../requests/operation.ts';
import type { EndpointSurvey } from './endpoint-survey.ts';
import { type FailedRoute, MemberRoutes, RouteSearch, type SearchPlan } from './member-routes.ts';
import {
  brokenConnection,
  type ConnectionParts,
  type ConnectionReader,
  type NodeConnection,
  type Route,
} from './node-connection.ts';
import { Pending, PUSH_MESSAGE_ID } from './pending.ts';
import { isReplyTo } from './reply-decoders.ts';
import { SILENCE_MS, SilenceWatch } from './silence-watch.ts';

const RETRY_BACKOFF = { baseMs: 20, capMs: 500, growsFirstDelay: true } as const;
/** The backoff between attempts to replace a relayed connection with a direct one. */
const DIRECT_RETRY_BACKOFF = { baseMs: 1000, capMs: 30_000, growsFirstDelay: true } as const;
/**
 * The rounds of connection attempts that follow a pause of the process without a backoff. One failure proves little,
 * because a proxy may have chosen a dead node.
 */
const CONFIRMATION = { rounds: 3, delayMs: 20 } as const;

type LinkState = 'idle' | 'dialling' | 'up' | 'closed';

export class NodeLink implements ConnectionReader {
  readonly endpoint: string;
  readonly pending: Pending = new Pending();
  readonly routes: MemberRoutes;
  state: LinkState = 'idle';
  lastError: KeyvalError | null = null;
  /** The incarnation of the node at the last login, or null before the first. */
  incarnation: string | null = null;
  /** The highest protocol version that both the node and this client speak, or 0 before the first login. */
  version = 0;
  /** The node's cluster at the last login, even if this client then rejected it. Empty if it belonged to none yet. */
  clusterId = '';
  /** The commander that the node reported at the last login, or '' if it knew none. */
  commanderAtLogin = '';
  /** The tickets for first writes (R31), and the monotonic time of the login that brought them. */
  tickets: Welcome['tickets'] = undefined;
  welcomedAtMs = 0;
  /** The node that relays the current connection, or null if it is direct. */
  relayedBy: string | null = null;
  /** The monotonic time at which data was last received from the node, in milliseconds. */
  lastReceivedAtMs = 0;
  /** The round-trip time that was measured last, at a login or by the read of a transaction. */
  roundTripMs = 0;
  /** How long the last stale read took, and when the node gets another one even if that was slow. */
  staleReadMs = 0;
  nextStaleReadAtMs = 0;
  readonly #parts: ConnectionParts;
  readonly #owner: LinkOwner;
  readonly #retryBackoff: Backoff;
  readonly #directBackoff: Backoff;
  readonly #silence: SilenceWatch;
  #connection: NodeConnection | null = null;
  #queue: WriterQueue | null = null;
  #search: RouteSearch | null = null;
  /** A connection that has logged in, and waits until the client has chosen its cluster. */
  #held: NodeConnection | null = null;
  /** The number of rounds of connection attempts that have yet to fail for `isStillDown`. */
  #roundsToConfirm = 0;
  /** True if the current search started before a pause of the process. */
  #isSearchOutdated = false;
  /** The timer that starts the next round of connection attempts. */
  #timer: TimerHandle | null = null;
  #isPaused = false;
  /** The monotonic time of the latest PING from `watchSilence`. */
  #probedAtMs = 0;
  /** True if the endpoint may be a load balancer, and has led to a node that knows no members yet. */
  #awaitsMembers = false;

  constructor(endpoint: string, ports: ClientPorts, options: LinkOptions, owner: LinkOwner) {
    this.endpoint = endpoint;
    this.#parts = { ports, options };
    this.#owner = owner;
    this.#retryBackoff = new Backoff(RETRY_BACKOFF, ports.random);
    this.#directBackoff = new Backoff(DIRECT_RETRY_BACKOFF, ports.random);
    this.#silence = new SilenceWatch(this.pending, options.silenceMs);
    this.routes = new MemberRoutes(endpoint, ports, {
      mayDialAdvertised: () => options.directRouting !== false || owner.isGiven(endpoint),
      gateways: () => owner.gatewaysFor(this),
      isNeeded: () => owner.isNeeded(this),
    });
  }

  get up(): boolean {
    return this.state === 'up';
  }

  /** The send buffer into which requests are encoded. It is valid only while the link is up. */
  get frames(): FrameWriter {
    return (this.#queue as WriterQueue).frames;
  }

  get queue(): WriterQueue {
    return this.#queue as WriterQueue;
  }

  /** The endpoint at which the current connection was opened, or null if the link is not up. */
  get dialled(): string | null {
    return this.#connection?.route.endpoint ?? null;
  }

  // ---- connecting

  /** Starts to connect, unless the link is connected or connecting. */
  open(): void {
    if (this.state !== 'idle') return;
    this.state = 'dialling';
    this.#connect();
  }

  /** Starts the next attempt to connect without waiting for the backoff, unless the node has rejected the login. */
  redial(): void {
    if (this.state === 'dialling' && this.lastError?.retryable === true) this.#connect();
  }

  /** Discards what failed connection attempts have shown, because the node may have recovered during the pause. */
  onProcessResumed(): void {
    this.#roundsToConfirm = CONFIRMATION.rounds;
    this.#isSearchOutdated = this.#search !== null;
    if (this.#search === null) this.redial();
  }

  /** True if several rounds of connection attempts have started and failed since `onProcessResumed`. */
  get isStillDown(): boolean {
    return !this.up && this.#roundsToConfirm === 0;
  }

  /** Ends the connection attempts that started before a pause of the process, so that new ones follow. */
  endOutdatedSearch(): void {
    if (this.#isSearchOutdated) this.#search?.giveUp();
  }

  #connect(): void {
    const { survey } = this.#owner;
    const isSeed = !this.#owner.isMember(this);
    this.#startSearch({
      nextRoute: isSeed ? this.routes.seedRound() : this.routes.round(),
      check: (route, welcome) => this.#check(route, welcome, isSeed),
      onFound: (connection, welcome) =>
        survey.isChoosing ? this.#hold(connection, welcome) : this.#onConnected(connection, welcome),
      onFailed: (failures) => {
        this.#onUnreachable(failures);
        survey.onUnreachable(this.endpoint, this.lastError?.retryable ? () => this.redial() : null);
      },
    });
  }

  /** Leaves a connection unused until the client has chosen its cluster. Any frame outdates the login. */
  #hold(connection: NodeConnection, welcome: Welcome): void {
    const retry = (): boolean => {
      this.#onUnreachable([]);
      return false;
    };
    this.#stopSearch();
    this.#held = connection;
    this.lastError = null;
    connection.reader = { onData: () => undefined, onFrame: retry, onBadLength: retry, onEnded: retry };
    this.#owner.survey.hold(this.endpoint, () => this.#resume(connection, welcome));
  }

  #resume(connection: NodeConnection, welcome: Welcome): void {
    const { survey } = this.#owner;
    const { route } = connection;
    try {
      if (survey.conflict !== null) throw survey.conflict;
      this.#check(route, welcome, true);
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      return this.#onUnreachable([{ route, error, kind: 'refused', clusterId: welcome.clusterId }]);
    }
    this.#held = null;
    survey.dropHeld(this.endpoint);
    this.#onConnected(connection, welcome);
  }

  #startSearch(plan: SearchPlan): void {
    this.#stopSearch();
    this.#search = new RouteSearch(this.#parts, plan);
    this.#search.advance();
  }

  #stopSearch(): void {
    this.#timer?.cancel();
    this.#search?.cancel();
    this.#search = null;
    this.#isSearchOutdated = false;
    if (this.#held === null) return;
    this.#held.abandon();
    this.#held = null;
    this.#owner.survey.dropHeld(this.endpoint);
  }

  #after(ms: number, run: () => void): void {
    this.#stopSearch();
    this.#timer = this.#parts.ports.timers.after(ms, run);
    this.#timer.keepProcess?.(false);
  }

  /**
   * Checks that a login reached the expected node.
   * @throws KeyvalError if the node belongs to another cluster or is not this link's node.
   */
  #check({ endpoint }: Route, welcome: Welcome, isSeed = false): void {
    this.#owner.admit(endpoint, welcome, this.#owner.isGiven(endpoint) || endpoint === this.routes.directEndpoint);
    if (isSeed || welcome.address === this.endpoint) return;
    throw new KeyvalError('KV_UNREACHABLE', `${endpoint} leads to the node ${welcome.address}`);
  }

  #onConnected(connection: NodeConnection, welcome: Welcome): void {
    const { address, table } = welcome;
    if (address === this.endpoint || !table.members.includes(address)) return this.#use(connection, welcome);
    this.#stopSearch();
    this.state = 'idle';
    this.#owner.seedResolved(this, address, (member) => member.#offer(connection, welcome));
  }

  /**
   * Adopts a direct connection to this link's node, unless the current connection is already direct or cannot be
   * replaced now.
   */
  #offer(connection: NodeConnection, welcome: Welcome): void {
    if (!this.up || (this.relayedBy !== null && this.#owner.canSwitch(this))) return this.#use(connection, welcome);
    connection.abandon();
    if (this.relayedBy === null) return;
    this.routes.directEndpoint = connection.route.endpoint;
    this.#directBackoff.reset();
    this.#tryDirectLater();
  }

  #use(connection: NodeConnection, welcome: Welcome): void {
    const previous = this.#connection;
    this.#stopSearch();
    previous?.abandon();
    connection.reader = this;
    this.#connection = connection;
    this.#queue = connection.queue;
    this.#isPaused = false;
    this.state = 'up';
    this.lastError = null;
    this.incarnation = hexOf(welcome.incarnation);
    this.version = welcome.version;
    this.roundTripMs = connection.roundTripMs;
    this.clusterId = welcome.clusterId;
    this.commanderAtLogin = welcome.commander;
    this.#awaitsMembers = welcome.address !== this.endpoint && welcome.table.members.length === 0;
    this.relayedBy = welcome.relayedBy ?? null;
    this.routes.onLogin(connection.route.endpoint, this.relayedBy !== null);
    this.#retryBackoff.reset();
    this.#directBackoff.reset();
    this.onData();
    this.tickets = welcome.tickets;
    this.welcomedAtMs = this.lastReceivedAtMs;
    this.#tryDirectLater();
    if (previous !== null) this.#owner.linkReplaced(this, this.pending.drain());
    this.#owner.linkUp(this, welcome.table);
  }

  #onUnreachable(failures: readonly FailedRoute[]): void {
    if (!this.#isSearchOutdated && this.#roundsToConfirm > 0) this.#roundsToConfirm -= 1;
    const isUrgent = this.#roundsToConfirm > 0 && this.lastError?.retryable === true;
    this.#after(isUrgent ? CONFIRMATION.delayMs : this.#retryBackoff.next(), () => this.#connect());
    // Prefer to report a rejected login, because an unreachable address is normal for a node behind a port mapping.
    const failure = failures.find(({ kind }) => kind === 'refused') ?? failures[0];
    if (failure === undefined) return;
    const { error, kind, clusterId = this.clusterId } = failure;
    this.clusterId = clusterId;
    if (kind === 'dropped') this.lastError ??= error;
    else this.lastError = error;
    if (kind === 'refused') this.#owner.linkRefused(this, error);
    else if (kind === 'unreachable') this.#owner.linkFailed(this, error);
  }

  // ---- replacing a connection that is up

  #tryDirectLater(): void {
    const gateway = this.dialled;
    if (gateway === null || this.relayedBy === null || !this.routes.mayBecomeDirect) return this.#stopSearch();
    this.#after(this.#directBackoff.next(), () =>
      this.#startSearch({
        nextRoute: this.routes.directRound(gateway),
        check: (route, welcome) => this.#check(route, welcome),
        onFound: (connection, welcome) => this.#offer(connection, welcome),
        onFailed: () => this.#tryDirectLater(),
      }),
    );
  }

  /** Returns true if requests are pending and the node has sent nothing for unusually long. */
  isStalled(nowMs: number): boolean {
    return this.up && this.pending.size > 0 && !this.#isPaused && nowMs - this.lastReceivedAtMs >= SILENCE_MS;
  }

  /** True if the node has sent nothing since a PING from `watchSilence`. */
  get isSilent(): boolean {
    return this.#probedAtMs > this.lastReceivedAtMs;
  }

  /**
   * How long the node has failed to respond, not counting idle time or most of a process pause. It is 0 for the first
   * second, and while a healthy node may seem silent because reading is paused or a PING is queued behind an upload.
   */
  get silentMs(): number {
    return this.#isPaused ? 0 : this.#silence.silentMs(this.lastReceivedAtMs);
  }

  /**
   * Returns the last time at which the node counted as alive, which is `nowMs` while this client delays its replies.
   */
  aliveAtMs(nowMs: number): number {
    return this.#isPaused || (this.isSilent && this.silentMs === 0) ? nowMs : this.lastReceivedAtMs;
  }

  /**
   * Sends a PING on a silent connection. If the silence continues but a new connection to the node succeeds, switches
   * to the new connection. That happens when a NAT has dropped the connection or the relaying node is frozen.
   * `SilenceChecks` calls this regularly.
   */
  watchSilence(nowMs: number): void {
    if (!this.up || this.#isPaused) return;
    const step = this.#silence.nextStep(nowMs, this.lastReceivedAtMs);
    const wasSilent = this.isSilent;
    if (step === 'probe') {
      this.#probedAtMs = nowMs;
      this.frames.begin(PING, PUSH_MESSAGE_ID);
      this.frames.end();
    }
    if (this.#awaitsMembers && !this.#owner.isMember(this)) {
      // Either step occurs at most once per second, which limits the rate of logins.
      if (step === (wasSilent ? 'replace' : 'probe') && this.#search === null) this.#searchForMembers();
    } else if (step === 'replace') {
      const { lastReceivedAtMs } = this;
      const nextRoute = this.routes.round();
      const isSilent = (): boolean => this.lastReceivedAtMs === lastReceivedAtMs;
      this.#startSearch({
        nextRoute: (failures) => (isSilent() ? nextRoute(failures) : null),
        check: (route, welcome) => this.#check(route, welcome),
        onFound: (connection, welcome) => this.#replaceIfSilent(connection, welcome, isSilent()),
        onFailed: () => this.#onNotReplaced(),
      });
    }
  }

  /** Dials the endpoint again for another node's routing table, because the connected node may never join (R25). */
  #searchForMembers(): void {
    const { lastReceivedAtMs } = this;
    this.#startSearch({
      nextRoute: this.routes.seedRound(),
      check: (route, welcome) => this.#check(route, welcome, true),
      onFound: (connection, welcome) => {
        if (welcome.table.members.length === 0)
          return this.#replaceIfSilent(connection, welcome, this.lastReceivedAtMs === lastReceivedAtMs);
        connection.abandon();
        this.#onNotReplaced();
        this.#owner.tablePushed(this, welcome.table);
      },
      onFailed: () => this.#onNotReplaced(),
    });
  }

  #replaceIfSilent(connection: NodeConnection, welcome: Welcome, isSilent: boolean): void {
    if (isSilent && this.silentMs > 0) {
      this.#silence.onReplaced(this.#parts.ports.clock.monotonicMs());
      return this.#use(connection, welcome);
    }
    connection.abandon();
    this.#onNotReplaced();
  }

  #onNotReplaced(): void {
    this.#silence.onSearchEnded();
    this.#tryDirectLater();
  }

  // ---- reading

  onData(): void {
    this.lastReceivedAtMs = this.#parts.ports.clock.monotonicMs();
  }

  onBadLength(length: number): void {
    this.#failWithBadFrame(`sent an invalid frame length of ${length} bytes`);
  }

  #failWithBadFrame(what: string): void {
    this.lastError = new KeyvalError('KV_BAD_FRAME', `${this.endpoint} ${what}`);
    this.#connection?.channel.destroy();
  }

  onFrame(decoder: FrameDecoder): boolean {
    if (this.state !== 'up') return false;
    if (decoder.messageId === PUSH_MESSAGE_ID) return this.#onPush(decoder);
    const operation = this.pending.get(decoder.messageId);
    if (operation === null) return true;
    if (!isReplyTo(operation, decoder)) {
      this.#failWithBadFrame(`sent an unexpected or malformed ${opcodeName(decoder.opcode)} reply`);
      return false;
    }
    this.#owner.reply(this, operation, decoder);
    return true;
  }

  #onPush({ opcode, buffer, bodyStart, bodyEnd }: FrameDecoder): boolean {
    if (opcode === FAIL) this.lastError = decodeFail(buffer.slice(bodyStart, bodyEnd));
    if (opcode === WNTD) this.#owner.onLockWanted(buffer, bodyStart, bodyEnd);
    if (opcode === LOST) this.#owner.onLockLost(buffer, bodyStart, bodyEnd);
    if (opcode === LMTS && bodyEnd - bodyStart >= LIMITS_BYTES) {
      const request = this.pending.get(readU32(buffer, bodyStart + LIMITS_REQUEST));
      request?.progress?.onOtherLimit?.(readU16(buffer, bodyStart + LIMITS_OTHER));
    }
    if (opcode === COPY && isCopy(buffer, bodyStart, bodyEnd))
      this.#owner.copyPushed(buffer.subarray(bodyStart, bodyEnd));
    if (opcode !== TABL) return true;
    try {
      const table = decodeTable(buffer.slice(bodyStart, bodyEnd));
      checkTable(table);
      this.#owner.tablePushed(this, table);
      return true;
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      this.#failWithBadFrame(`sent an invalid routing table: ${error.message}`);
      return false;
    }
  }

  /** Pauses reading from the current connection, which delays all replies on it. */
  stopReading(): void {
    this.#isPaused = true;
    this.#connection?.channel.pause();
  }

  resumeReading(): void {
    this.#isPaused = false;
    this.onData();
    this.#connection?.channel.resume();
  }

  // ---- closing

  onEnded(cause: Error | null): void {
    const { endpoint } = (this.#connection as NodeConnection).route;
    this.#connection = null;
    if (this.state === 'closed') return;
    this.state = 'dialling';
    this.lastError ??= brokenConnection(this.endpoint, cause);
    this.routes.onLost(endpoint, this.relayedBy !== null);
    this.#after(this.#retryBackoff.next(), () => this.#connect());
    this.#owner.linkDown(this, this.pending.drain(), this.lastError);
  }

  /** Closes the connection and connects again, because the node has been silent for too long. */
  reset(): void {
    this.lastError = new KeyvalError('KV_UNREACHABLE', `${this.endpoint} has been silent for too long`);
    this.#connection?.channel.destroy();
  }

  /** Flushes the send buffer for at most `flushMs`, and then closes the link permanently. */
  async close(flushMs: number): Promise<void> {
    const connection = this.#connection;
    this.state = 'closed';
    this.#stopSearch();
    if (connection === null) return;
    await withTimeout(connection.queue.whenEmpty(), { timers: this.#parts.ports.timers, ms: flushMs });
    connection.channel.end();
    connection.channel.destroy();
  }
}

/**
 * The interface through which a `NodeLink`, the client's link to one node, queries its dispatcher and reports events.
 */
export interface LinkOwner {
  readonly survey: EndpointSurvey;
  /** Returns true if the link's address is in the routing table. */
  isMember(link: NodeLink): boolean;
  /** Returns true if the application passed `endpoint` to `connect`. */
  isGiven(endpoint: string): boolean;
  /** Returns true if the link's node is a primary or a request is waiting for it. */
  isNeeded(link: NodeLink): boolean;
  /** Returns the endpoints that may be able to relay a connection to the link's node, best candidate first. */
  gatewaysFor(link: NodeLink): readonly string[];
  /** Returns true if the link's connection can be replaced now without failing a request. */
  canSwitch(link: NodeLink): boolean;
  /**
   * Checks that the node at `endpoint` belongs to the expected cluster. `isTrusted` is true if the endpoint was passed
   * to `connect` or has led to this cluster before.
   * @throws KeyvalError KV_WRONG_CLUSTER if the node belongs to another cluster.
   */
  admit(endpoint: string, welcome: Welcome, isTrusted: boolean): void;
  /**
   * Called when a seed endpoint turns out to lead to the member at `address`. `handOver` transfers the connection to
   * that member's link.
   */
  seedResolved(seed: NodeLink, address: string, handOver: (member: NodeLink) => void): void;
  /**
   * Called when the link has switched to a new connection, with the requests that were pending on the previous one.
   * `linkUp` is called next.
   */
  linkReplaced(link: NodeLink, pendingRequests: readonly Operation[]): void;
  linkUp(link: NodeLink, table: RoutingTable): void;
  /** Called when the connection has broken, with the requests that were pending on it. */
  linkDown(link: NodeLink, pendingRequests: readonly Operation[], error: KeyvalError): void;
  /** Called when the node could not be reached. The link keeps retrying. */
  linkFailed(link: NodeLink, error: KeyvalError): void;
  /** Called when the login was rejected, with the reason in `error`. */
  linkRefused(link: NodeLink, error: KeyvalError): void;
  /** Called when the node pushes a routing table. */
  tablePushed(link: NodeLink, table: RoutingTable): void;
  /**
   * Called when the node reports that another session is waiting for one of this client's locks. The WNTD body is in
   * `bytes[start, end)`.
   */
  onLockWanted(bytes: Uint8Array, start: number, end: number): void;
  /** Called when the node reports that this client has lost a lock. The LOST body is in `bytes[start, end)`. */
  onLockLost(bytes: Uint8Array, start: number, end: number): void;
  /**
   * Called when the node pushes the new value of a key that this client caches. `body` is the body of the COPY frame.
   */
  copyPushed(body: Uint8Array): void;
  /** Called with each `frame` that is a reply to `operation`. */
  reply(link: NodeLink, operation: Operation, frame: FrameDecoder): void;
}

/** The I/O dependencies and login options shared by all connections of a client. */
export interface ClientPorts {
  readonly transport: Transport;
  readonly timers: Timers;
  readonly clock: Clock;
  readonly random: Random;
  readonly crypto: Crypto;
  readonly turn: Turn;
  /** Renews leases off the main thread. */
  readonly renewal?: RenewalHost;
  readonly programEnd?: ProcessExit;
}

export interface LinkOptions {
  readonly tls?: TlsSettings | null;
  readonly cluster: string;
  readonly name: string;
  readonly secret: Uint8Array | null;
  /** The user name and password to log in with. If they are set, `secret` is null. */
  readonly user?: UserLogin | null;
  readonly connectTimeoutMs: number;
  /** The client's default request timeout, if it has one. */
  readonly timeoutMs?: number;
  /** The prefix shared by the IDs of all sessions of this client. */
  readonly owner: Uint8Array;
  /**
   * If false, the client dials only the endpoints passed to `connect`, and never the addresses that nodes advertise.
   * The default is true.
   */
  readonly directRouting?: boolean;
  /** See `HelloFlag.internal`. */
  readonly isInternal?: boolean;
  /**
   * How long a connection may be silent while a reply is pending before the client sends a PING. Tests with scripted
   * nodes raise it.
   */
  readonly silenceMs?: number;
}
