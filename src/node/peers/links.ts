/**
 * Manages the connections to other nodes, which are identified by address. It dials and accepts connections, reconnects
 * after failures, detects restarts by incarnation (R3), and monitors heartbeats. When a connection is replaced,
 * everything in flight on the old one is treated as lost.
 */
import { parseAddress } from '../../base/address.ts';
import { assert } from '../../base/assert.ts';
import { NO_MEMBER } from '../../cluster/cluster-map.ts';
import { KeyvalError } from '../../errors.ts';
import { addressInUseText, replacedText, sameIdentityText } from '../../protocol/error-texts.ts';
import { type Hello, Role, type Welcome } from '../../protocol/hello-codec.ts';
import { FRAME_LENGTH_MAX } from '../../protocol/limits.ts';
import type { HelloFields } from '../../protocol/login.ts';
import { PONG } from '../../protocol/opcode.ts';
import { sameIncarnation } from '../../protocol/peer-codec.ts';
import { delay } from '../../waiting.ts';
import type { Connection, FrameHandler } from '../connection/connection.ts';
import type { Connections } from '../connection/connections.ts';
import { checkClusters } from '../connection/peer-hello.ts';
import { Uploads } from '../connection/uploads.ts';
import type { NodeContext } from '../context.ts';
import type { DataPlane } from '../data-plane.ts';
import { Dialer, type DialerHost } from './dialer.ts';
import { Discovery } from './discovery.ts';
import { updateDormancy, wakeLongestDormant } from './dormancy.ts';
import type { Forwarder } from './forwarder.ts';
import { LivenessLinks } from './liveness-links.ts';
import { HEARTBEAT_MS, Peer, type PeerState, SILENCE_MS } from './peer.ts';
import { probeAddress } from './probe.ts';

/**
 * The limits of the large values that one primary may have uploaded to this node at a time. A primary passes on the
 * values of all its clients concurrently.
 */
const PEER_UPLOADS = { values: 65_536, bytes: 4 * 1024 ** 3 } as const;
/** The maximum number of tracked peers, including past and prospective members. */
const PEERS_MAX = 1024;
/** A longer gap between ticks means that this process was paused, so the peers' heartbeat timeouts are reset. */
const OWN_PAUSE_MS: number = 2 * HEARTBEAT_MS;

/** After this long without data from a peer, the node tests whether a new connection would reach it. */
const PROBE_AFTER_MS = 1500;
/** The time that a peer has to use its existing connections after it has replied to a probe, as after a pause. */
const PROBE_GRACE_MS: number = 2 * HEARTBEAT_MS;
/** The interval of the keep-alives on a bulk connection, and the silence after which it is replaced. */
const KEEP_ALIVE_MS = 1000;
const BULK_SILENCE_MS = 3000;
/** A peer's connections are closed after this long without a frame, even if no new connection reaches it. */
const GIVE_UP_MS = 15_000;
/**
 * Normally only the node with the lower address dials. The other node also dials once there has been no connection for
 * this long.
 */
const FALLBACK_DIAL_MS = 1000;
/** A member that has had no commander for this long dials every peer to which it has no connection. */
const ISOLATED_MS = 3000;

export class Links {
  readonly #context: NodeContext;
  readonly #connections: Connections;
  readonly #dataPlane: DataPlane;
  readonly #forwarder: Forwarder;
  readonly #handler: FrameHandler;
  readonly #byName: Map<string, Peer> = new Map();
  readonly #dialers: Map<Peer, Dialer[]> = new Map();
  readonly #probed: Set<Peer> = new Set();
  readonly #liveness: LivenessLinks;
  readonly #discovery: Discovery;
  #lastTickMs = 0;
  #started = false;
  #stopped = false;

  /** @param handler receives the frames from peers */
  constructor(
    context: NodeContext,
    connections: Connections,
    dataPlane: DataPlane,
    forwarder: Forwarder,
    handler: FrameHandler,
  ) {
    this.#context = context;
    this.#connections = connections;
    this.#dataPlane = dataPlane;
    this.#forwarder = forwarder;
    this.#handler = handler;
    this.#liveness = new LivenessLinks(context, handler);
    this.#discovery = new Discovery(context, connections, this);
  }

  start(): void {
    this.#started = true;
    this.#lastTickMs = this.#context.nowMs;
    for (const peer of this.#context.peers) this.#dialFirst(peer);
  }

  get(address: string): Peer | null {
    return this.#byName.get(address) ?? null;
  }

  /** Returns the peer at `address`, creating it if necessary, and maintains a connection to it from now on. */
  to(address: string): Peer {
    const known = this.#byName.get(address);
    if (known?.forgotten) {
      known.forgotten = false;
      if (this.#started) this.#dialFirst(known);
    }
    if (known !== undefined) return known;
    assert(address !== this.#context.settings.address, 'links: a node cannot be its own peer');
    const parsed = parseAddress(address);
    assert(parsed !== null, 'links: a member must have a valid address');
    const uploads: Uploads = new Uploads(PEER_UPLOADS.values, (bytes) => uploads.bytes + bytes <= PEER_UPLOADS.bytes);
    const peer = new Peer(this.#allocateIndex(), address, parsed, uploads);
    peer.lostAtMs = this.#context.nowMs;
    this.#context.peers[peer.index] = peer;
    this.#byName.set(address, peer);
    if (this.#started) this.#dialFirst(peer);
    return peer;
  }

  /**
   * Dials `address` regardless of the address order, because that node does not know this node and would never dial it.
   */
  toUnaware(address: string): void {
    this.#dial(this.to(address));
  }

  /**
   * Returns the index for a new peer. If the table is full, it evicts the non-member that has been disconnected the
   * longest.
   * @throws KeyvalError KV_OVERLOADED if no peer can be evicted.
   */
  #allocateIndex(): number {
    if (this.#context.peers.length < PEERS_MAX) return this.#context.peers.length;
    let oldest: Peer | null = null;
    for (const peer of this.#context.peers) {
      const isIdle = peer.slot === NO_MEMBER && peer.control === null && peer.bulk === null && peer.liveness === null;
      if (isIdle && (oldest === null || peer.lostAtMs < oldest.lostAtMs)) oldest = peer;
    }
    if (oldest === null)
      throw new KeyvalError(
        'KV_OVERLOADED',
        `${PEERS_MAX} nodes are already connected to this node, which is the maximum`,
      );
    this.forget(oldest.name);
    this.#byName.delete(oldest.name);
    return oldest.index;
  }

  /** Stops dialing the node at `address`, because it is no longer a member. */
  forget(address: string): void {
    const peer = this.#byName.get(address);
    if (peer === undefined) return;
    peer.forgotten = true;
    for (const dialer of this.#dialers.get(peer) ?? []) dialer.stopDialling();
    this.#dialers.delete(peer);
  }

  /** Dials the peer if this node has the lower address of the two. */
  #dialFirst(peer: Peer): void {
    if (this.#context.settings.address < peer.name) this.#dial(peer);
  }

  #dial(peer: Peer): void {
    if (this.#stopped || peer.forgotten || this.#dialers.has(peer)) return;
    const dialers = [Role.control, Role.bulk].map((role) => {
      const wanted: DialerHost = {
        hello: () => this.#hello(role),
        isThere: () => (role === Role.bulk ? peer.bulk : peer.control) !== null,
        linked: (connection, welcome) => this.#onDialed(peer, connection, welcome, role),
        refused: (error) => this.#onRejected(peer, error),
        ended: (rejection) => this.#context.control.dialFailed(peer.name, rejection),
      };
      return new Dialer(this.#context, this.#connections, peer, wanted);
    });
    this.#dialers.set(peer, dialers);
    for (const dialer of dialers) void dialer.start();
  }

  #hello(role: number): HelloFields {
    const { identity, incarnation, settings } = this.#context;
    return {
      role,
      flags: 0,
      cluster: settings.cluster,
      name: settings.address,
      owner: null,
      peer: { incarnation, ...identity },
      version: settings.own.protocolVersion,
      clusterVersion: identity.clusterVersion,
    };
  }

  #onDialed(peer: Peer, connection: Connection, welcome: Welcome, role: number): void {
    if (welcome.address !== peer.name) {
      throw new KeyvalError(
        'KV_CONFIG_MISMATCH',
        `the node at ${peer.name} advertises a different address, ${welcome.address}; check its --advertise`,
      );
    }
    checkClusters(peer.name, welcome.clusterId, this.#context.identity.clusterId);
    this.#adopt(peer, connection, welcome, role);
    this.#connections.markAsPeerLink(connection);
  }

  /**
   * Takes over an incoming connection on which a peer has logged in.
   * @throws KeyvalError KV_CONFIG_MISMATCH if the peer's address or node ID is already in use.
   */
  accepted(connection: Connection, hello: Hello): void {
    const { peer, role, version } = hello;
    assert(peer !== null, 'links: a peer login must include the peer identity');
    if (role === Role.liveness) this.#liveness.accepted(connection, peer);
    else if (parseAddress(peer.address) !== null)
      this.#adopt(this.to(peer.address), connection, { ...peer, version }, role);
    else throw new KeyvalError('KV_BAD_REQUEST', `HELO: '${peer.address}' is not a valid address`);
    this.#connections.markAsPeerLink(connection);
  }

  #adopt(peer: Peer, connection: Connection, other: OtherNode, role: number): void {
    const { incarnation, nodeId, clusterId, version } = other;
    const known = peer.incarnation !== null && sameIncarnation(peer.incarnation, 0, incarnation);
    this.#checkIdentity(peer, other);
    if (!known) this.#onNewIncarnation(peer, incarnation, nodeId);
    // A silent process with this node ID could resume, and would then vote as the same member.
    for (const one of this.#context.peers) if (one !== peer && one.nodeId === nodeId) disconnect(one);
    peer.nodeId = nodeId;
    peer.protocolVersion = Math.min(version, this.#context.settings.own.protocolVersion);
    connection.handler = this.#handler;
    connection.peer = peer.index;
    connection.name = peer.name;
    connection.decoder.lengthMax = FRAME_LENGTH_MAX;
    connection.onDrained = (): void => this.#context.ports.turn.wake();
    if (role === Role.bulk) this.#adoptBulk(peer, connection);
    else this.#adoptControl(peer, connection, clusterId);
  }

  /**
   * Checks that the peer's process has not been replaced, and that no other node has its node ID. A copied state
   * directory would let two nodes vote under one ID.
   * @throws KeyvalError KV_CONFIG_MISMATCH
   */
  #checkIdentity(peer: Peer, { nodeId, incarnation }: OtherNode): void {
    const { control, peers, settings } = this.#context;
    const successor = control.successorOf(nodeId, incarnation, peer.name);
    const original =
      control.nodeId === nodeId ? null : peers.find((one) => one !== peer && one.nodeId === nodeId && one.healthy);
    if (successor === null && original === undefined) return;
    if (peer.slot === NO_MEMBER && !settings.members.includes(peer.name)) this.forget(peer.name);
    if (successor !== null) throw new KeyvalError('KV_CONFIG_MISMATCH', replacedText(peer.name, successor));
    throw this.#rejectClone(peer, original ?? null);
  }

  /** Returns the error for a login as `peer` with the node ID of `original`, or with this node's ID if that is null. */
  #rejectClone({ name }: Peer, original: Peer | null): KeyvalError {
    const { clones, settings } = this.#context;
    const address = original?.name ?? settings.address;
    const isServing = clones.isServing(original);
    if (isServing) clones.onCloneRejected(name, address);
    return new KeyvalError('KV_CONFIG_MISMATCH', sameIdentityText(name, address, isServing));
  }

  /**
   * Resets the state of a peer that has restarted.
   * @throws KeyvalError KV_CONFIG_MISMATCH if the previous process is still sending, which means that two processes use
   *   one address.
   */
  #onNewIncarnation(peer: Peer, incarnation: Uint8Array, nodeId: number): void {
    if (peer.control !== null && this.#context.nowMs - peer.silentSinceMs < SILENCE_MS) {
      peer.isInUse = true;
      if (nodeId === peer.nodeId) throw this.#rejectClone(peer, peer);
      throw new KeyvalError('KV_CONFIG_MISMATCH', addressInUseText(peer.name));
    }
    this.#context.clones.onAccepted(peer.name);
    disconnect(peer);
    peer.incarnation = incarnation.slice();
    peer.stalledUntilMs = Number.NEGATIVE_INFINITY;
    peer.uploads.clear();
    peer.lease.restart();
    this.#context.members.checkIncarnation(peer);
    this.#dataPlane.onPeerRestarted(peer);
  }

  #adoptBulk(peer: Peer, connection: Connection): void {
    const old = peer.bulk;
    peer.bulk = connection;
    if (old !== null) {
      old.destroy();
      this.#onBulkLinkLost(peer);
    }
    this.#dataPlane.largeWrites.bulkLinked(peer);
  }

  #onBulkLinkLost(peer: Peer): void {
    peer.uploads.dropPartial();
    this.#dataPlane.onBulkLinkLost(peer);
  }

  #adoptControl(peer: Peer, connection: Connection, clusterId: string): void {
    const old = peer.control;
    this.#context.idle.wake();
    peer.control = connection;
    peer.heardAtMs = this.#context.nowMs;
    peer.sentOptional = false;
    peer.receivedOptional = false;
    peer.appending = false;
    peer.acknowledging = false;
    if (old !== null) {
      old.destroy();
      this.#controlLost(peer);
    }
    this.#setState(peer, 'up', '');
    const { nodeId, protocolVersion } = peer;
    const incarnation = peer.incarnation as Uint8Array;
    this.#context.agreement.announceTo(peer);
    this.#context.control.linked(peer.name, { nodeId, clusterId, incarnation, protocolVersion });
    this.#dataPlane.onControlLinked(peer);
  }

  /** Handles the loss of a control connection. Anything that was sent on it may not have arrived. */
  #controlLost(peer: Peer): void {
    this.#forwarder.linkLost(peer.index, peer.name);
    this.#context.control.unlinked(peer.name);
    this.#liveness.linkLost(peer);
  }

  #onRejected(peer: Peer, error: KeyvalError): void {
    this.#context.clones.onRejected(peer.name, error);
    if (peer.control === null) this.#setState(peer, 'refused', `${error.code}: ${error.message}`);
  }

  /** Handles a closed connection to a peer. */
  closed(connection: Connection, error: Error | null): void {
    this.#connections.linkClosed(connection);
    const peer = this.#context.peers[connection.peer] as Peer;
    if (peer.liveness === connection) peer.liveness = null;
    if (peer.bulk === connection) {
      peer.bulk = null;
      this.#onBulkLinkLost(peer);
    }
    if (peer.control === connection) {
      peer.control = null;
      peer.resetMapVersions();
      peer.lostAtMs = this.#context.nowMs;
      peer.appending = false;
      peer.acknowledging = false;
      this.#setState(peer, 'connecting', `the connection was lost${error === null ? '' : `: ${error.message}`}`);
      this.#controlLost(peer);
    }
    for (const dialer of this.#dialers.get(peer) ?? []) dialer.closed(connection);
  }

  #setState(peer: Peer, state: PeerState, reason: string): void {
    peer.reason = reason;
    if (peer.state === state) return;
    const before = peer.state;
    peer.state = state;
    if (this.#context.stopping) return;
    this.#context.ports.log.write(state === 'up' ? 'info' : 'warn', `peer ${state}`, {
      peer: peer.name,
      before,
      reason,
    });
  }

  /** Sends heartbeats and detects peers that have stopped sending theirs. */
  tick(): void {
    const { nowMs } = this.#context;
    const gapMs = nowMs - this.#lastTickMs;
    const paused = gapMs > OWN_PAUSE_MS;
    const isKeepAliveDue = Math.floor(nowMs / KEEP_ALIVE_MS) > Math.floor(this.#lastTickMs / KEEP_ALIVE_MS);
    this.#lastTickMs = nowMs;
    if (isKeepAliveDue) wakeLongestDormant(this.#context.peers);
    for (const peer of this.#context.peers) {
      updateDormancy(this.#context, peer);
      if (peer.isDormant) continue;
      if (paused) peer.resetHeartbeatTimeout(nowMs, gapMs - HEARTBEAT_MS);
      this.#tickPeer(peer);
      if (paused || !peer.healthy || peer.roundTrips.stalls.bitsAt(nowMs) !== 0) peer.steadySinceMs = nowMs;
      this.#checkBulk(peer, isKeepAliveDue || peer.wokeAtMs === nowMs);
    }
    this.#liveness.tick(() => this.#hello(Role.liveness));
    this.#discovery.tick();
    this.#context.clones.tick();
  }

  #tickPeer(peer: Peer): void {
    const { nowMs, startedAtMs, control } = this.#context;
    if (peer.control === null) {
      // Only a node that dials learns why it is rejected, for example as a clone. The peer's own attempts would
      // otherwise keep renewing `lostAtMs`.
      const isInContact = control.isMember && nowMs - control.commanderHeardMs < ISOLATED_MS;
      if (nowMs - (isInContact ? peer.lostAtMs : startedAtMs) > FALLBACK_DIAL_MS) this.#dial(peer);
      return;
    }
    // The peer may have logged in before this node learned of its replacement.
    if (!peer.isNamed && control.successorOf(peer.nodeId, peer.incarnation as Uint8Array, peer.name) !== null)
      return disconnect(peer);
    const silentMs = Math.round(nowMs - peer.silentSinceMs);
    if (silentMs > GIVE_UP_MS) return disconnect(peer);
    if (silentMs > PROBE_AFTER_MS && !this.#stopped && !this.#probed.has(peer)) void this.#replaceIfForgotten(peer);
    if (silentMs > SILENCE_MS) this.#setState(peer, 'silent', `silent for ${silentMs} ms`);
    else if (peer.state === 'silent') this.#setState(peer, 'up', '');
    if (peer.control.frames.queuedBytes <= FRAME_LENGTH_MAX) this.#dataPlane.leases.sendHeartbeat(peer, peer.control);
  }

  /** Replaces a bulk connection that a firewall has forgotten. It is usually idle, and so the first to be forgotten. */
  #checkBulk(peer: Peer, isKeepAliveDue: boolean): void {
    const { bulk, name, steadySinceMs, wokeAtMs, roundTrips, heardAtMs, isPresumed } = peer;
    if (bulk === null) return;
    const silentMs = this.#context.nowMs - Math.max(bulk.heardAtMs, steadySinceMs, wokeAtMs);
    // A link that keeps stalling gets more time.
    const isOverdue = !isPresumed && heardAtMs - Math.max(bulk.heardAtMs, wokeAtMs) > 2 * GIVE_UP_MS;
    if (!this.#stopped && (isOverdue || silentMs > BULK_SILENCE_MS + 4 * roundTrips.typicalMs)) {
      this.#context.log.write('warn', 'replacing silent connections', { peer: name, only: 'bulk' });
      bulk.destroy();
    } else if (isKeepAliveDue) {
      bulk.frames.begin(PONG, 0);
      bulk.frames.end();
    }
  }

  /**
   * Reconnects if a peer accepts a new login while its connections stay silent, which means that a firewall or NAT has
   * forgotten them. The probe logs in as a client, because a peer login would also replace connections that are only
   * slow.
   */
  async #replaceIfForgotten(peer: Peer): Promise<void> {
    const context = this.#context;
    // A large frame can take seconds on a thin link, so any byte counts.
    const isSilent = (): boolean =>
      context.touch() - Math.max(peer.silentSinceMs, peer.control?.heardAtMs ?? 0) > PROBE_AFTER_MS;
    if (!isSilent()) return;
    this.#probed.add(peer);
    const reply = await probeAddress(peer.address, context, this.#connections).catch(() => null);
    await delay(context.ports.timers, PROBE_GRACE_MS);
    this.#probed.delete(peer);
    if (reply === null || this.#stopped || !isSilent()) return;
    context.log.write('warn', 'replacing silent connections', { peer: peer.name });
    disconnect(peer);
  }

  /**
   * Prepares for shutdown. Existing connections stay open, but no new ones are dialed and main-thread stalls are no
   * longer reported.
   */
  stopDialling(): void {
    this.#stopped = true;
    this.#discovery.stop();
    this.#liveness.stop();
    for (const dialers of this.#dialers.values()) for (const dialer of dialers) dialer.stopDialling();
  }

  stop(): void {
    this.#stopped = true;
    for (const dialers of this.#dialers.values()) for (const dialer of dialers) dialer.stop();
  }
}

function disconnect(peer: Peer): void {
  peer.bulk?.destroy();
  peer.control?.destroy();
}

type OtherNode = Pick<Welcome, 'version' | 'incarnation' | 'nodeId' | 'clusterId'>;
