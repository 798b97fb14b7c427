/**
 * Assembles a node from its shared context, control plane, data plane, client connections and peer links, and drives
 * them with a periodic tick. The node reaches sockets, files and timers only through `NodePorts`, which `io/` or the
 * simulator implements.
 */

import type { Channel, ChannelHandler } from '../base/ports.ts';
import { markHold } from '../base/version-hold.ts';
import { FIRST_VERSION } from '../cluster/bootstrap-map.ts';
import type { ClusterMap } from '../cluster/cluster-map.ts';
import type { Command } from '../cluster/commands.ts';
import type { KeyvalError } from '../errors.ts';
import type { FrameWriter } from '../protocol/frame-writer.ts';
import { INCARNATION_BYTES } from '../protocol/hello-codec.ts';
import { LOGIN_TIMEOUT_MS, PROTOCOL_VERSION_OLDEST } from '../protocol/limits.ts';
import type { CounterFacts, PlacementFacts } from '../protocol/node-facts.ts';
import { delay } from '../waiting.ts';
import type { User } from './access/user.ts';
import { MemoryReport } from './admin/memory-report.ts';
import { placementFacts } from './admin/placement-facts.ts';
import { noPartitionServed, type ReadinessUse, readiness } from './admin/readiness.ts';
import type { RedisQueryHandler } from './admin/redis-queries.ts';
import { counterFacts, nodeStatus } from './admin/status.ts';
import { TopRequests } from './admin/top-requests.ts';
import { withWriteAudit } from './audit/write-auditor.ts';
import { ClientUploads } from './connection/client-uploads.ts';
import type { Connection } from './connection/connection.ts';
import { Connections } from './connection/connections.ts';
import { RequestStats } from './connection/request-stats.ts';
import { identityOf, NodeContext } from './context.ts';
import { ControlPlane } from './control/control-plane.ts';
import type { ControlHost, ControlStatus } from './control/host.ts';
import { DataPlane } from './data-plane.ts';
import type { Erasure } from './durable/erasure.ts';
import { CommanderDuties } from './duties/commander-duties.ts';
import { Departure } from './duties/graceful-leave.ts';
import { hasGainedSecondMember, logFullRestart, logLost, logMembers } from './duties/member-log.ts';
import { LoginHandler } from './login/login-handler.ts';
import { isCongested } from './partition/admission.ts';
import { Forwarder } from './peers/forwarder.ts';
import { Links } from './peers/links.ts';
import type { Peer } from './peers/peer.ts';
import type { NodePorts } from './ports.ts';
import type { GossipService } from './requests/gossip-service.ts';
import { PeerHandler, type PeerHost } from './requests/peer-handler.ts';
import { RequestHandler } from './requests/request-handler.ts';
import { TablePushes } from './requests/table-pushes.ts';
import { UserGate } from './requests/user-gate.ts';
import type { NodeSettings } from './settings.ts';
import { Ticker } from './ticker.ts';

/**
 * The time allowed for sending the last frames at shutdown, even if flushing to the durable store has used up the grace
 * period.
 */
const DRAIN_MS = 200;

export class Node implements ControlHost, PeerHost {
  readonly context: NodeContext;
  readonly connections: Connections;
  readonly uploads: ClientUploads;
  readonly forwarder: Forwarder;
  readonly dataPlane: DataPlane;
  readonly requestStats: RequestStats;
  readonly top: TopRequests;
  readonly erasure: Erasure;
  readonly memoryReport: MemoryReport;
  /** Called when the node hits a fatal error. The program that runs the node is responsible for stopping it. */
  onFailure: ((error: KeyvalError) => void) | null = null;
  /** The gossip service, or null if gossip is disabled. */
  gossip: GossipService | null = null;
  /** Null until a Redis client has made the node load its gateway. */
  onRedisQuery: RedisQueryHandler | null = null;
  readonly #duties: CommanderDuties;
  readonly #requests: RequestHandler;
  readonly #links: Links;
  readonly #login: LoginHandler;
  readonly #pushes: TablePushes;
  readonly #turnHook: () => void;
  readonly #ticker: Ticker;
  readonly #whenServing: Map<() => void, boolean> = new Map();

  /**
   * Creates the node's components. Call `start()` to run the node.
   * @throws KeyvalError if the state directory cannot be used.
   */
  constructor(settings: NodeSettings, ports: NodePorts) {
    const incarnation = new Uint8Array(INCARNATION_BYTES);
    ports.random.fill(incarnation);
    const { holdVersion } = settings.own;
    // A hold of an unsupported version would make the other nodes exit (H38).
    markHold(incarnation, holdVersion && Math.max(holdVersion, PROTOCOL_VERSION_OLDEST));
    const control = new ControlPlane(ports, ports.disk, identityOf(settings, incarnation, null), this);
    const context = new NodeContext(settings, ports, incarnation, control);
    this.context = context;
    this.forwarder = new Forwarder(context.access);
    this.uploads = new ClientUploads(context, () => this.dataPlane.evictor);
    this.connections = new Connections(
      context,
      this.uploads,
      () => this.forwarder.isCongested || isCongested(context.primaries, context.peers),
    );
    this.dataPlane = new DataPlane(context, this.connections, {
      handleAgain: (to, opcode, messageId, body) =>
        this.#requests.request(to as Connection, opcode, messageId, body, 0, body.length),
      reportUnreachable: (partition, slots) => this.#duties.reportUnreachable(partition, slots),
      transfer: (partition, to) => void this.#duties.transfer(partition, to),
    });
    this.#duties = new CommanderDuties(context, this.dataPlane.handOvers, this.dataPlane.leases.health);
    this.erasure = this.dataPlane.durability.erasure;
    this.requestStats = new RequestStats(ports.clock);
    this.top = new TopRequests(context, this.requestStats.sampler);
    this.#requests = new RequestHandler(this);
    context.memory.remeasure = (): void => {
      const { uploadedBytes, exportBytes } = this.#requests;
      for (const replica of context.replicas) {
        replica?.applyDeferred();
        replica?.log.releaseSpareBytes();
      }
      context.memory.transferBytes = uploadedBytes - exportBytes + this.dataPlane.transferBytes;
      const { bytes: temporaryBytes } = this.dataPlane.catchUp.receiver.temporary;
      context.memory.temporaryBytes = Math.min(temporaryBytes, context.memory.temporaryBytesMax);
      context.memory.measure(context.replicas, uploadedBytes + this.dataPlane.inFlightBytes, exportBytes);
    };
    this.memoryReport = new MemoryReport(context, this.dataPlane.catchUp.receiver, this.requestStats);
    const peerHandler = new PeerHandler(context, this.dataPlane, this.forwarder, this);
    this.#links = new Links(context, this.connections, this.dataPlane, this.forwarder, peerHandler);
    const audited = withWriteAudit(context, this.#requests);
    const handlers = {
      unlimited: audited,
      ofUsers: new UserGate(audited, this.uploads, this.requestStats),
    };
    this.#login = new LoginHandler(context, this.connections, handlers, this.#links);
    context.access.onCurtailed = (users): void => this.connections.dropUsers(users);
    this.#pushes = new TablePushes(context, this.connections);
    this.#turnHook = (): void => this.#endOfTurn();
    this.#ticker = new Ticker(ports.clock, ports.timers, () => this.#tick());
    for (const address of settings.members) if (address !== settings.address) this.#links.to(address);
  }

  // ---- lifecycle

  start(): void {
    const { ports, control } = this.context;
    this.context.touch();
    ports.turn.onEnd(this.#turnHook);
    this.#links.start();
    this.#ticker.start();
    control.start();
    ports.turn.wake();
  }

  /**
   * Resolves when all replicas assigned to this node are in sync and all partitions of which it is primary accept
   * writes. With `needsPrimary`, it also waits while no partition has a primary, as `/readyz` does.
   */
  serving(needsPrimary = false): Promise<void> {
    return new Promise((resolve) => {
      this.#whenServing.set(resolve, needsPrimary);
      this.#checkServing();
    });
  }

  get isServing(): boolean {
    return !this.context.stopping && this.obstacles().length === 0;
  }

  /** Returns the report on the placement, or null if there is nothing to report or this node is not the commander. */
  placementFacts(): PlacementFacts | null {
    const { clusterMap, control, ports } = this.context;
    if (!control.isCommander || clusterMap === null) return null;
    return placementFacts(clusterMap, this.#duties.obstacle, ports.clock.unixMs());
  }

  /** Returns human-readable reasons why the node is not ready, or an empty array if it is ready. */
  obstacles(use: ReadinessUse = 'probe'): string[] {
    const { durability } = this.dataPlane;
    return [
      durability.notReadyReason(),
      ...this.memoryReport.copyObstacles(),
      ...readiness(this.context, use),
      use === 'start' ? null : noPartitionServed(this.context.clusterMap, durability),
    ].filter((reason) => reason !== null);
  }

  #checkServing(): void {
    if (this.#whenServing.size === 0 || this.context.stopping) return;
    for (const [resolve, needsPrimary] of this.#whenServing) {
      if (this.obstacles(needsPrimary ? 'probe' : 'start').length > 0) continue;
      this.#whenServing.delete(resolve);
      resolve();
    }
  }

  /** Logs a fatal error of the control plane and passes it to `onFailure`. */
  failed(error: KeyvalError): void {
    this.context.log.write('fatal', 'this node cannot go on', { code: error.code, message: error.message });
    this.onFailure?.(error);
  }

  /**
   * Shuts the node down gracefully. Within `graceMs`, it hands over its partitions and the Raft leadership, stops
   * accepting requests and finishes those in flight. It then flushes pending writes to the durable store and closes all
   * connections.
   *
   * Resolves with null, or with a `KV_STORE` error if acknowledged writes did not reach the store (S31).
   */
  async stop(graceMs: number): Promise<KeyvalError | null> {
    const { context, connections } = this;
    const { clock, turn } = context.ports;
    if (context.stopping) return null;
    context.isStopRequested = true;
    const deadline = clock.monotonicMs() + graceMs;
    await new Departure(context, this.dataPlane.handOvers).leave(deadline);
    context.stopping = true;
    this.#links.stopDialling();
    await this.#requests.stop();
    while (this.#hasRequestsInFlight && clock.monotonicMs() < deadline) await delay(context.ports.timers, 5);
    await this.dataPlane.leaseBounds.stop(deadline);
    const { orderlyStop } = this.dataPlane.durability;
    await orderlyStop.flush.wait();
    await context.control.stop();
    orderlyStop.seal();
    this.#ticker.stop();
    for (const connection of connections) connection.endSoon();
    const drainDeadline = Math.max(deadline, clock.monotonicMs() + Math.min(graceMs, DRAIN_MS));
    while (connections.size > 0 && clock.monotonicMs() < drainDeadline) await delay(context.ports.timers, 5);
    for (const connection of [...connections]) connection.destroy();
    this.#links.stop();
    context.audit.endWindow();
    turn.removeHook(this.#turnHook);
    return orderlyStop.finish();
  }

  get #hasRequestsInFlight(): boolean {
    if (this.dataPlane.durability.holdsReplies) return true;
    return this.context.primaries.some(
      (partition) => partition?.serving === true && partition.applied < partition.log.next,
    );
  }

  // ---- connections

  /** Accepts an incoming connection and starts its login timeout. `mayBeRedis` is true if its protocol is unknown. */
  accept(channel: Channel, mayBeRedis = false): ChannelHandler {
    const connection = this.connections.accept(channel, this.#login);
    connection.mayBeRedis = mayBeRedis;
    this.#awaitLogin(connection, false);
    return connection;
  }

  /**
   * Starts the login timeout, and restarts it while the connection may stay silent. After such a silence, the
   * connection has at least one complete timeout for its login.
   */
  #awaitLogin(connection: Connection, wasSilent: boolean): void {
    connection.loginTimer = this.context.ports.timers.after(LOGIN_TIMEOUT_MS, () => {
      const isSilent = this.connections.retainIfSilent(connection);
      if (isSilent || wasSilent) this.#awaitLogin(connection, isSilent);
      else this.#login.onLoginTimeout(connection);
    });
  }

  /**
   * Records that a connection from the address `from` was rejected or evicted because the node has too many
   * connections.
   */
  turnedAway(from: string): void {
    this.#login.turnedAway(from);
  }

  refusedByGateway(from: string, { code, message }: KeyvalError): void {
    this.#login.byGateways.refused(from, code, message);
  }

  get refusedLogins(): number {
    return this.#login.rejections;
  }

  request(connection: Connection): void {
    this.#requests.frame(connection);
  }

  peerClosed(connection: Connection, error: Error | null): void {
    this.#links.closed(connection, error);
  }

  // ---- the cluster

  roundTripMs(address: string): number {
    return this.#links.get(address)?.roundTrips.typicalMs ?? 0;
  }

  send(address: string, opcode: number, encode: (frames: FrameWriter) => void): boolean {
    const frames = this.#links.get(address)?.control?.frames;
    if (frames === undefined) return false;
    frames.begin(opcode, 0);
    encode(frames);
    frames.end();
    return true;
  }

  clusterMapChanged(clusterMap: ClusterMap, before: ClusterMap | null): void {
    const { context } = this;
    context.touch();
    context.members.clusterMapChanged(clusterMap, this.#links);
    context.clones.clusterMapChanged(clusterMap);
    if (before === null) this.#requests.resize(clusterMap.partitions.length);
    const isBootstrapped = before === null && clusterMap.members[context.members.self]?.joinedAt === FIRST_VERSION;
    if (isBootstrapped) context.agreement.onBootstrapped();
    if (isBootstrapped || hasGainedSecondMember(context, clusterMap, before)) logFullRestart(context, clusterMap);
    if (!context.control.isReplaying) logMembers(context.log, clusterMap, before);
    logLost(context, clusterMap, before);
    this.dataPlane.clusterMapChanged(clusterMap, before);
    this.gossip?.tick();
  }

  /** Handles a primary's report that it cannot reach the members in `slots` (R18). */
  reported(peer: Peer, partition: number, epoch: number, slots: readonly number[]): void {
    this.#duties.report(peer.slot, partition, epoch, slots);
  }

  // ---- time

  onLeaderHeartbeat(): void {
    this.#ticker.onLeaderHeartbeat();
  }

  #endOfTurn(): void {
    this.#checkBudget();
    this.connections.relieved();
    this.#pushes.endOfTurn();
    this.dataPlane.endOfTurn();
    // The check visits every partition, so a node with very many of them leaves it to the tick.
    if (this.#whenServing.size > 0 && this.context.partitionCount <= this.context.idle.sweepLength)
      this.#checkServing();
  }

  #checkBudget(): void {
    const { memory, nowMs } = this.context;
    if (memory.budget?.check(nowMs) && memory.budget.isCrowded) this.connections.limitUnsent();
  }

  #tick(): void {
    const { context, dataPlane } = this;
    const { memory, control, idle } = context;
    dataPlane.leases.checkClocks();
    context.ticked();
    idle.tick();
    const { isMaintenanceDue } = idle;
    control.tick(isMaintenanceDue);
    if (isMaintenanceDue) this.#checkBudget();
    if (isMaintenanceDue && idle.sweepFrom === 0 && memory.isDue()) memory.remeasure();
    if (isMaintenanceDue) this.memoryReport.tick();
    if (isMaintenanceDue) context.agreement.tick();
    dataPlane.staleReads.vouch();
    dataPlane.leases.health.tick(
      dataPlane.durability.fastestBatchMs,
      dataPlane.catchUp.receiver.partitionsWithoutMemory.size > 0,
    );
    this.#links.tick();
    dataPlane.tick();
    if (isMaintenanceDue && context.clusterMap !== null) context.epochGuard.tick(context.clusterMap);
    if (isMaintenanceDue) this.#duties.tick(dataPlane.durability.withoutStore);
    this.forwarder.tick();
    this.connections.tick();
    this.#pushes.tick();
    this.#login.tick();
    if (isMaintenanceDue) context.audit.tick(context.nowMs);
    this.#requests.tick();
    if (isMaintenanceDue) this.gossip?.tick();
    this.#checkServing();
  }

  // ---- administration

  status(user: User | null = null): string {
    return JSON.stringify(nodeStatus(this, user));
  }

  counters(): CounterFacts {
    return counterFacts(this.requestStats, this.context.lockWaits);
  }

  get address(): string {
    return this.context.settings.address;
  }

  get protocolVersion(): number {
    return this.context.settings.own.protocolVersion;
  }

  get clusterMap(): ClusterMap | null {
    return this.context.clusterMap;
  }

  controlStatus(): ControlStatus {
    return this.context.control.status;
  }

  propose(command: Command): void {
    this.context.control.propose(command);
  }

  requestTransfer(partition: number, to: number): string | null {
    return this.#duties.transfer(partition, to);
  }

  /**
   * Forces the recovery of a cluster that has lost its Raft quorum (see control/forced-recovery.ts). The recovered
   * cluster has a new ID, so all connections are closed. With `isTrial`, only checks whether recovery is possible.
   *
   * Returns the reason why recovery is not possible, or null on success.
   */
  recover(isTrial: boolean): string | null {
    const { control } = this.context;
    return isTrial ? control.obstacleToRecovery() : control.recover(() => this.connections.endAll());
  }
}
