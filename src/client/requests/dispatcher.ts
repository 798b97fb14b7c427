/**
 * Routes a client's requests to the right nodes and delivers the replies, while primaries, members and connections
 * change. The dispatcher wires up the components below, and handles connection events and new routing tables.
 *
 *      submit ─► Sender ─► link ─► node ─► link ─► Replies ─► Endings
 *                  ▲                                  │
 *                  └──────────── Waiting ◄──────── Retries
 */
import { readBigU64, readI32, readU16 } from '../../base/bytes.ts';
import { LOCK_MODES } from '../../base/lock-mode.ts';
import { KeyvalError } from '../../errors.ts';
import * as codec from '../../protocol/client-codec.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import type { RoutingTable, Welcome } from '../../protocol/hello-codec.ts';
import { ATCH, KEEP, PING } from '../../protocol/opcode.ts';
import type { CachedReads } from '../cache/cached-reads.ts';
import { type ClusterIdentity, EndpointSurvey } from '../connection/endpoint-survey.ts';
import { FragmentedReplies } from '../connection/fragmented-replies.ts';
import { LinkSet } from '../connection/link-set.ts';
import { type ClientPorts, type LinkOptions, type LinkOwner, NodeLink } from '../connection/node-link.ts';
import { Shape } from '../connection/reply-decoders.ts';
import { Router } from '../connection/router.ts';
import { SilenceChecks } from '../connection/silence-watch.ts';
import { TableRollback } from '../connection/table-rollback.ts';
import type { Codec } from '../input/codecs.ts';
import { CallOrder } from '../order/call-order.ts';
import { Announcements } from './announcements.ts';
import { Availability, MissingPrimaries } from './availability.ts';
import { Deadlines } from './deadlines.ts';
import { Endings } from './endings.ts';
import { ambiguous, mayFailFast, survivesNewConnection } from './error-classification.ts';
import { Operation } from './operation.ts';
import { OwnWrites } from './own-writes.ts';
import { Replies } from './replies.ts';
import { Retries } from './retries.ts';
import { Sender } from './sender.ts';
import { NO_SEQUENCE, Session } from './session.ts';
import { Waiting } from './waiting.ts';
import type { WaveCalls } from './wave.ts';

/**
 * The timeout of a PING that tests a connection. It is long enough for successive PINGs to overlap, so that a reply is
 * always pending until the keep-alive check resets the silent connection.
 */
const PROBE_TIMEOUT_MS = 20_000;

export interface DispatcherEvents {
  linkChanged(link: NodeLink, state: 'connected' | 'disconnected' | 'refused', error: KeyvalError | null): void;
  /**
   * Called when an attempt to attach the session to `partition` has finished, before the waiting requests are resumed.
   * The session is not necessarily attached.
   */
  attached(partition: number): void;
  /** Called when `Availability.isConnected` has changed. */
  connectedChanged?(isConnected: boolean): void;
  /** Called when the session's lease has been lowered to the cluster's limit. */
  leaseLowered?(): void;
  /**
   * Called when a fenced write is valid only because its key and its lock happen to share a partition, and when the
   * endpoints lead to separate clusters.
   */
  warning?(warning: KeyvalError): void;
  /** Called when the session is no longer attached to `partition`. Its locks in that partition are lost. */
  attachmentLost(partition: number, reason: string): void;
  /**
   * Called with the partitions that have a new primary, or whose primary has just been reconnected. Those primaries
   * have not received a recent renewal of the session.
   */
  primariesFound(partitions: readonly number[]): void;
  /**
   * Called when another session is waiting, in lock mode `mode`, for the lock identified by `partition` and `token`.
   */
  lockWanted(partition: number, token: bigint, sequence: number, mode: number): void;
  /** Called when one of the session's locks in `partition` has been forcibly released, with the notice's token. */
  lockBroken(partition: number, token: bigint): void;
}

/** The dependencies shared by the objects that send, complete, retry and time out a dispatcher's requests. */
export interface RequestParts extends Pick<ClientPorts, 'clock' | 'timers' | 'random'> {
  readonly router: Router;
  readonly links: LinkSet;
  readonly session: Session;
  readonly waiting: Waiting;
  readonly endings: Endings;
  readonly fragments: FragmentedReplies;
  readonly availability: Availability;
  readonly missingPrimaries: MissingPrimaries;
  readonly order: CallOrder;
  readonly cache: CachedReads | null;
  readonly decode: Codec<unknown>;
  readonly options: LinkOptions;
  readonly events: DispatcherEvents;
  attachmentLost(partition: number, reason: string): void;
  /** Fails a request that is blocked by an outage. */
  failSoon(operation: Operation): void;
  /** Immediately resends a read that any replica can serve, choosing the node again. */
  retryOnOtherNode(operation: Operation): void;
  /** Called after each periodic check of the deadlines. */
  swept(): void;
}

export class Dispatcher implements LinkOwner {
  readonly router: Router = new Router();
  readonly session: Session;
  readonly ports: ClientPorts;
  readonly availability: Availability;
  readonly silence: SilenceChecks;
  readonly order: CallOrder;
  readonly survey: EndpointSurvey;
  closed = false;
  /** True if the client's `failFast` option is set. */
  failsFast = false;
  /** True to connect to all members in advance. If false, a member is dialled only when a request needs it. */
  dialsAll = true;
  /** True to warn if the endpoints lead to separate clusters. */
  checksEndpoints = false;
  /** The number of exports in progress. A node ties each export to the connection that started it. */
  openExports = 0;
  /** The ID of the cluster whose routing table the client uses. Empty until it is known. */
  #clusterId = '';
  readonly #links: LinkSet;
  readonly #events: DispatcherEvents;
  readonly #fragments: FragmentedReplies = new FragmentedReplies();
  readonly cache: CachedReads | null;
  readonly #waiting: Waiting;
  readonly announcements: Announcements = new Announcements();
  readonly #endings: Endings;
  readonly #retries: Retries;
  readonly #sender: Sender;
  readonly #replies: Replies;
  readonly #deadlines: Deadlines;
  readonly #rollback: TableRollback;
  readonly #missingPrimaries: MissingPrimaries = new MissingPrimaries((query) => this.#sendInBackground(query));

  constructor(
    endpoints: readonly string[],
    ports: ClientPorts,
    options: LinkOptions,
    leaseMs: number,
    decode: Codec<unknown>,
    events: DispatcherEvents,
    cache: CachedReads | null = null,
    order: CallOrder = new CallOrder(ports),
  ) {
    const { clock, timers, random } = ports;
    const session = new Session(leaseMs, ports.random, options.owner);
    const waiting = new Waiting(ports, (operation) => this.#sender.attempt(operation));
    const fragments = this.#fragments;
    const endings = new Endings(session, waiting, fragments, cache, order);
    const links = new LinkSet(endpoints, (endpoint) => new NodeLink(endpoint, ports, options, this));
    const { router } = this;
    order.router ??= router;
    this.silence = new SilenceChecks(ports, links, (nowMs) => this.#findSuspects(nowMs));
    const availability = new Availability({
      silence: this.silence,
      ports,
      router,
      links,
      session,
      send: (probe) => this.#sendInBackground(probe),
      onConnectedChange: (isConnected) => events.connectedChanged?.(isConnected),
      onOutage: () => this.#deadlines.failBlocked(),
    });
    const parts: RequestParts = {
      clock,
      timers,
      random,
      router,
      links,
      session,
      waiting,
      endings,
      fragments,
      availability,
      order,
      cache,
      decode,
      options,
      events,
      missingPrimaries: this.#missingPrimaries,
      attachmentLost: (partition, reason) => this.attachmentLost(partition, reason),
      failSoon: (operation) => this.#deadlines.failSoon(operation),
      retryOnOtherNode: (operation) => this.#retryOnOtherNode(operation),
      swept: () => this.#afterSweep(),
    };
    this.availability = availability;
    this.order = order;
    this.ports = ports;
    this.session = session;
    this.#events = events;
    this.cache = cache;
    this.#waiting = waiting;
    this.#endings = endings;
    this.#links = links;
    this.survey = new EndpointSurvey(endpoints, { ports, options }, () => this.#currentCluster());
    this.#retries = new Retries(parts);
    this.#sender = new Sender(parts, this.#retries);
    this.#replies = new Replies(parts, this.#retries);
    this.#deadlines = new Deadlines(parts);
    this.#rollback = new TableRollback(timers, router, links, {
      probe: (link) => this.#ping(link),
      rolledBack: (table) => this.#switchToTable(table, true),
    });
    links.openGiven();
  }

  get links(): readonly NodeLink[] {
    return [...this.#links];
  }

  /** The ID of the cluster that the client uses. Empty until it is known. */
  get clusterId(): string {
    return this.#clusterId;
  }

  /** Returns an error that lists why each node is unreachable, followed by `advice`. */
  unreachableError(advice: string): KeyvalError {
    return this.#links.unreachableError(advice);
  }

  // ---- requests

  /** The requests that are in flight or waiting to be sent. */
  get requests(): Operation[] {
    return [...this.#waiting.all(), ...this.links.flatMap((link) => [...link.pending])];
  }

  /** True while any request is in flight, apart from session renewals and PINGs. */
  get hasRequests(): boolean {
    return this.requests.some(({ opcode }) => opcode !== KEEP && opcode !== PING);
  }

  /** Starts a request. The request is resolved or rejected exactly once. */
  submit(operation: Operation): void {
    this.#endings.active += 1;
    if (this.closed) return this.#endings.abandon(operation);
    operation.failsFast = (operation.failsFast ?? this.failsFast) && mayFailFast(operation);
    if (operation.failsFast) this.availability.monitor();
    this.#deadlines.watch();
    if (OwnWrites.running > 0) OwnWrites.observe(operation, this.order);
    if (this.order.sweeps.isActive) this.order.sweepKeysOf(operation);
    this.#sender.attempt(operation, true);
  }

  /** Makes calls whose requests take effect in order (R32). Returns the number of calls that belong to the wave. */
  startWave<T>(calls: WaveCalls<T>): number {
    return this.#sender.startWave(calls);
  }

  /** Sends a request that does not count as active, so it has no deadline and does not keep the process alive. */
  #sendInBackground(operation: Operation): void {
    operation.released = true;
    this.#sender.attempt(operation);
  }

  reply(link: NodeLink, operation: Operation, frame: FrameDecoder): void {
    if (this.announcements.unsent.length > 0) this.announcements.send(link);
    this.#replies.take(link, operation, frame);
  }

  onLockWanted(bytes: Uint8Array, start: number, end: number): void {
    if (end - start < codec.WANTED_SEQUENCE) return;
    const mode = bytes[start + codec.WANTED_MODE] as number;
    if (mode >= LOCK_MODES) return;
    const token = readBigU64(bytes, start + codec.WANTED_TOKEN);
    const hasSequence = end - start >= codec.WANTED_SEQUENCE + 4;
    const sequence = hasSequence ? readI32(bytes, start + codec.WANTED_SEQUENCE) : NO_SEQUENCE;
    this.#events.lockWanted(readU16(bytes, start + codec.WANTED_PARTITION), token, sequence, mode);
  }

  onLockLost(bytes: Uint8Array, start: number, end: number): void {
    if (end - start < codec.LOST_BYTES || bytes[start + codec.LOST_CAUSE] !== codec.LostCause.broken) return;
    this.#events.lockBroken(readU16(bytes, start + codec.LOST_PARTITION), readBigU64(bytes, start + codec.LOST_TOKEN));
  }

  copyPushed(body: Uint8Array): void {
    this.cache?.pushed(body);
  }

  attachmentLost(partition: number, reason: string): void {
    this.session.at(partition).lost();
    this.#events.attachmentLost(partition, reason);
  }

  /**
   * Fails a request because the caller's AbortSignal has fired. The error is KV_AMBIGUOUS for a write that has already
   * been sent, and KV_ABORTED otherwise.
   */
  abort(operation: Operation, reason: unknown): void {
    if (operation.attempts > 0 && operation.row.mutates) {
      operation.unknown = true;
      return this.giveUp(operation, ambiguous(operation, 'it was aborted after it was sent'));
    }
    this.giveUp(operation, new KeyvalError('KV_ABORTED', 'the request was aborted', { cause: reason }));
  }

  /** Rejects a request with `error` and ignores any later reply. The node may still execute the request. */
  giveUp(operation: Operation, error: KeyvalError): void {
    if (operation.done) return;
    operation.cancelRetry();
    this.#links.forget(operation);
    this.#endings.reject(operation, error, true);
  }

  // ---- connection and routing events

  isMember(link: NodeLink): boolean {
    return this.router.links.includes(link);
  }

  isGiven(endpoint: string): boolean {
    return this.#links.isGiven(endpoint);
  }

  isNeeded(link: NodeLink): boolean {
    const { router } = this;
    for (let partition = 0; partition < router.partitions; partition += 1)
      if (router.linkOf(partition) === link) return true;
    return this.#waiting.all().some((operation) => operation.link === link);
  }

  gatewaysFor(link: NodeLink): readonly string[] {
    return this.#links.gatewaysFor(link, this.ports.random);
  }

  canSwitch(link: NodeLink): boolean {
    return this.openExports === 0 && [...link.pending].every(survivesNewConnection);
  }

  admit(endpoint: string, welcome: Welcome, isTrusted: boolean): void {
    this.survey.onWelcome(endpoint, welcome);
    this.#checkCluster(welcome.clusterId, isTrusted);
    this.session.leaseLimitMs = welcome.maxLeaseMs || Number.POSITIVE_INFINITY;
  }

  /**
   * Rejects a node from a different cluster if a node of the known cluster is connected, or if the endpoint is not
   * trusted. An advertised address that has never worked is not trusted, because on the client's side of a port mapping
   * it may belong to an unrelated node.
   */
  #checkCluster(clusterId: string, isTrusted: boolean): void {
    if (clusterId === '' || this.#clusterId === '' || clusterId === this.#clusterId) return;
    if (isTrusted && !this.#isClusterConnected()) return this.survey.forget(this.#clusterId);
    throw new KeyvalError(
      'KV_WRONG_CLUSTER',
      `the node belongs to cluster ${clusterId}, but this client is using cluster ${this.#clusterId}; check the endpoints`,
    );
  }

  /** A node that belonged to no cluster at its login does not count as a node of the known cluster. */
  #isClusterConnected(): boolean {
    return this.links.some((link) => link.up && link.clusterId === this.#clusterId);
  }

  #currentCluster(): ClusterIdentity {
    const { version, links } = this.router;
    return { id: this.#clusterId, members: version > 0 ? links.map(({ endpoint }) => endpoint) : [] };
  }

  #scheduleSurvey(): void {
    if (!this.checksEndpoints || this.router.version === 0) return;
    this.survey.schedule((warning) => {
      // If the client has lost its cluster, the other one may be its successor.
      if (this.#isClusterConnected()) this.#events.warning?.(warning);
    });
  }

  seedResolved(seed: NodeLink, address: string, handOver: (member: NodeLink) => void): void {
    const member = this.#links.to(address);
    for (const operation of this.#waiting.all()) if (operation.link === seed) operation.link = member;
    // Remove the link to the seed endpoint first, or it would be reported as a node that has left. The routing table
    // adds the link again if it leads to a member.
    if (!this.isMember(seed)) this.#links.remove(seed);
    handOver(member);
    if (this.dialsAll) seed.open();
  }

  linkReplaced(link: NodeLink, pendingRequests: readonly Operation[]): void {
    this.#fragments.dropLink(link);
    const error = new KeyvalError(
      'KV_UNREACHABLE',
      `${link.endpoint}: the connection was replaced before the reply arrived`,
    );
    for (const operation of pendingRequests) {
      if (operation.link !== null && !operation.done && survivesNewConnection(operation)) this.#waiting.add(operation);
      else this.#retries.interrupted(operation, error);
    }
  }

  #afterSweep(): void {
    this.#closeRemovedMembers();
    this.silence.wake();
  }

  /** Returns the links that may be dead. A silent link remains one after its requests have timed out. */
  #findSuspects(nowMs: number): NodeLink[] {
    // The routing table may omit the only connected node, because a node that has not joined yet lists no members.
    const { links } = this;
    // A request for a partition without a primary sends nothing, so only a PING can reveal that the connections on
    // which a new routing table would arrive are dead.
    const awaitsTable = this.#waiting
      .all()
      .some(({ partition }) => partition >= 0 && this.router.linkOf(partition) === null);
    // A frozen node also blocks the connections that it relays, which would otherwise bring the next routing table.
    const isAnyStalled = links.some((link) => link.isStalled(nowMs));
    const mayBeBlocked = (link: NodeLink): boolean =>
      isAnyStalled && (link.pending.size > 0 || link.relayedBy !== null);
    return links.filter((link) => link.up && (awaitsTable || link.isSilent || mayBeBlocked(link)));
  }

  /**
   * Handles a successful login to a node. Routing table versions are comparable only within one cluster, so an older
   * table is accepted if the node's cluster ID is new and no other node is connected: the cluster may have been
   * bootstrapped again.
   */
  linkUp(link: NodeLink, table: RoutingTable): void {
    const sameCluster = link.clusterId !== '' && link.clusterId === this.#clusterId;
    const changed = this.#updateRouter(table, !sameCluster && !this.#links.anyUp(link)) ?? [];
    this.#rollback.onTable(link, table);
    if (link.clusterId !== '') this.#clusterId = link.clusterId;
    if (this.dialsAll) for (const member of this.router.links) member.open();
    this.#closeRemovedMembers();
    this.availability.onRoutesChanged(link);
    this.#events.linkChanged(link, 'connected', null);
    this.#waiting.wakeAll();
    this.#events.primariesFound([...changed, ...this.router.ownedBy(link, this.session.attached())]);
  }

  tablePushed(link: NodeLink, table: RoutingTable): void {
    this.#switchToTable(table, false);
    this.#rollback.onTable(link, table);
  }

  #ping(link: NodeLink): void {
    const ignore = (): void => undefined;
    const ping = new Operation(PING, '', null, this.ports.clock.monotonicMs() + PROBE_TIMEOUT_MS, ignore, ignore);
    ping.body = new Uint8Array(0);
    ping.link = link;
    ping.shape = Shape.raw;
    this.submit(ping);
  }

  /** Switches to the routing table `table` if `Router.learn` adopts it. */
  #switchToTable(table: RoutingTable, acceptOlder: boolean): void {
    const changed = this.#updateRouter(table, acceptOlder);
    if (changed === null) return;
    if (this.dialsAll) for (const member of this.router.links) member.open();
    this.#closeRemovedMembers();
    this.availability.onRoutesChanged(null);
    this.#waiting.wakeAll();
    this.#events.primariesFound(changed);
  }

  #updateRouter(table: RoutingTable, acceptOlder: boolean): readonly number[] | null {
    const isFirst = !this.router.known;
    const changed = this.router.learn(table, (address) => this.#links.to(address), acceptOlder);
    this.#scheduleSurvey();
    if (changed === null || isFirst) return changed;
    this.#missingPrimaries.clear();
    this.#waiting.failureSeen();
    if (changed.length > 0) this.#dropTickets();
    if (changed.length > 0) this.#resendToNewPrimaries();
    return changed;
  }

  /**
   * Discards the tickets of all links after a failure. First writes then wait for their attachment, so that they fail
   * definitely in an outage (R31).
   */
  #dropTickets(): void {
    for (const link of this.#links) link.tickets = undefined;
  }

  /**
   * Resends in-flight requests whose partition has a new primary, because the previous primary may be cut off and never
   * reply. Writes keep their sequence number, so they cannot be applied twice (R22).
   */
  #resendToNewPrimaries(): void {
    for (const link of this.#links) {
      if (link.pending.size === 0) continue;
      for (const operation of link.pending.take((one) => this.#hasOtherPrimary(one, link))) {
        if (this.#retries.onPrimaryChanged(operation, link)) this.#sender.attempt(operation);
      }
    }
  }

  /**
   * Resends a read that several nodes can serve, after the chosen node has failed to serve it or has not replied in
   * time.
   */
  #retryOnOtherNode(operation: Operation): void {
    this.#fragments.forget(operation);
    this.#sender.attempt(operation);
  }

  #hasOtherPrimary(operation: Operation, link: NodeLink): boolean {
    const isBound = operation.link !== null && operation.opcode !== ATCH;
    if (operation.partition < 0 || isBound) return false;
    const primary = this.router.linkOf(operation.partition);
    return primary !== null && primary !== link;
  }

  /** Closes the links to nodes that are no longer members of the cluster. */
  #closeRemovedMembers(): void {
    for (const link of this.#links.closeRemovedMembers(this.router.links)) {
      const error = new KeyvalError('KV_UNREACHABLE', `${link.endpoint} is no longer a member of the cluster`);
      this.linkFailed(link, error);
      this.availability.onRoutesChanged(link);
      this.#events.linkChanged(link, 'disconnected', error);
    }
  }

  linkDown(link: NodeLink, pendingRequests: readonly Operation[], error: KeyvalError): void {
    this.#dropTickets();
    this.#waiting.failureSeen();
    this.#fragments.dropLink(link);
    this.availability.onRoutesChanged(link);
    this.#events.linkChanged(link, 'disconnected', error);
    for (const operation of pendingRequests) this.#retries.interrupted(operation, error);
    if (!this.#links.anyUp()) this.#links.openGiven();
  }

  /**
   * Handles a failed connection attempt. Waiting requests that are addressed to this specific node fail immediately,
   * because no other node can serve them.
   */
  linkFailed(link: NodeLink, error: KeyvalError): void {
    for (const operation of this.#waiting.all()) {
      if (operation.link === link && operation.body !== null) this.#endings.reject(operation, error);
    }
  }

  linkRefused(link: NodeLink, error: KeyvalError): void {
    this.survey.onFailure(link.endpoint, error);
    this.linkFailed(link, error);
    if (error.code === 'KV_VERSION') this.#failRequestsFor(link, error);
    this.#events.linkChanged(link, 'refused', error);
  }

  /** Fails the requests that wait for a node with which the client shares no protocol version. No retry can help them. */
  #failRequestsFor(link: NodeLink, error: KeyvalError): void {
    const { router } = this;
    if (!router.known && !this.links.every(({ lastError }) => lastError?.code === error.code)) return;
    for (const operation of this.#waiting.all())
      if (operation.link === null && (!router.known || router.linkOf(operation.partition) === link))
        this.#retries.failed(operation, error);
  }

  // ---- shutdown

  /**
   * Rejects all unfinished requests and closes the connections, waiting at most `flushMs` for buffered data to be sent.
   */
  async close(flushMs: number): Promise<void> {
    this.closed = true;
    this.#deadlines.stop();
    this.#rollback.stop();
    this.survey.stop();
    this.availability.stop();
    for (const operation of [...this.#waiting.all(), ...this.#links.drain()]) this.#endings.abandon(operation);
    await this.#links.close(flushMs);
  }
}
