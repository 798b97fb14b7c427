/**
 * This node's view of another node: its connections, incarnation and health, and the leases between the two. Each pair
 * of nodes has one control connection, and one bulk connection for large transfers.
 *
 * A member that loses a replica and is assigned it again has discarded the entries that it acknowledged. A primary
 * therefore trusts a follower's progress only once `settledVersion` covers the partition's configuration.
 */
import type { Address } from '../../base/ports.ts';
import { NO_MEMBER } from '../../protocol/hello-codec.ts';
import type { Connection } from '../connection/connection.ts';
import type { Uploads } from '../connection/uploads.ts';
import { ClosedTimestamp } from './closed-timestamp.ts';
import { PeerLease } from './peer-lease.ts';
import { RoundTrips } from './round-trips.ts';
import { ChunkDrops, EntryDrops } from './upload-drops.ts';

/** The interval between heartbeats. */
export const HEARTBEAT_MS = 100;
/** A peer that has sent nothing for this long is considered down. */
export const SILENCE_MS = 600;

export type PeerState = 'connecting' | 'up' | 'silent' | 'refused';

export class Peer {
  /** The peer's index in this node's list of peers. */
  readonly index: number;
  readonly name: string;
  readonly address: Address;
  /** The peer's slot in the cluster map, or NO_MEMBER if it is not a member. */
  slot: number = NO_MEMBER;
  /** True if the peer is no longer a member and is not dialed anymore. */
  forgotten = false;
  /**
   * True if the peer's incarnation is the one listed in the cluster map. Otherwise its replication messages and leases
   * are ignored (R3).
   */
  isNamed = false;
  /** The node ID from the peer's login, or 0 before the first login. */
  nodeId = 0;
  /** The newest protocol version that both nodes support, or 0 before the first login. */
  protocolVersion = 0;
  control: Connection | null = null;
  bulk: Connection | null = null;
  /** The time since which heartbeats have arrived without a stall, so that the bulk connection should work too. */
  steadySinceMs = 0;
  /** The connection from the peer's liveness thread, which is idle unless the peer's main thread is blocked. */
  liveness: Connection | null = null;
  incarnation: Uint8Array | null = null;
  /** The time of the peer's last frame, or of the end of this process's own pause (`isPresumed`). */
  heardAtMs = 0;
  #presumedAtMs: number = Number.NEGATIVE_INFINITY;
  /** The monotonic time at which the control connection was last lost. */
  lostAtMs: number = Number.NEGATIVE_INFINITY;
  /**
   * The time until which the peer's main thread is assumed to be blocked. A longer heartbeat timeout applies until
   * then.
   */
  stalledUntilMs: number = Number.NEGATIVE_INFINITY;
  state: PeerState = 'connecting';
  /** A message for operators that explains why the peer is not up. */
  reason = 'not connected yet';
  /** True if the peer has reached its memory limit. */
  memoryFull = false;
  /** The peer's --max-memory, which is infinite without a limit, or 0 if the peer has not announced it. */
  memoryLimitBytes = 0;
  /** The memory that the peer would have free after evicting every evictable key, if it has reported that. */
  capacityBytes: number = Number.POSITIVE_INFINITY;
  /**
   * The uploaded large values that the peer should discard: values of failed writes (`pieceDrops`) and of log entries
   * that it will not receive (`entryDrops`).
   */
  readonly pieceDrops: ChunkDrops = new ChunkDrops();
  readonly entryDrops: EntryDrops = new EntryDrops();
  // True while a batch of entries or acknowledgements is being encoded at the end of an event-loop turn.
  appending = false;
  acknowledging = false;
  /** The large values that this peer, as a primary, has uploaded to this node. */
  readonly uploads: Uploads;
  readonly lease: PeerLease = new PeerLease();
  /** The measurements of the link to the peer's current incarnation. */
  roundTrips: RoundTrips = new RoundTrips();
  /** The time up to which the peer has sent this node all its commits (R13). */
  readonly closedTimestamp: ClosedTimestamp = new ClosedTimestamp();
  /** The cluster map version in the peer's latest heartbeat on the current connection. */
  #namedVersion = 0;
  /**
   * The cluster map version in the peer's second-to-last heartbeat. The peer sends the messages that result from a new
   * version at the end of the event-loop turn, so they are known to have arrived only when the next heartbeat does.
   */
  settledVersion = 0;
  /**
   * True if the next heartbeat to this peer should assert that this node is still the primary of the partitions that
   * the peer replicates from it.
   */
  vouches = false;
  /** True while the two nodes exchange no heartbeats (dormancy.ts). */
  isDormant = false;
  dormantFromMs: number = Number.NEGATIVE_INFINITY;
  wokeAtMs: number = Number.NEGATIVE_INFINITY;
  /** The round trip that was expected when the link woke. */
  wakeRoundTripMs = 0;
  /** The time until which dormancy explains the peer's silence. */
  excusedUntilMs: number = Number.NEGATIVE_INFINITY;
  /** The latest `heardAtMs` of the nodes that have reported the peer as silent since the link was last dormant. */
  reportedHeardAtMs: number = Number.NEGATIVE_INFINITY;
  /**
   * True if the link was needed since the last tick. Set it when relying on `state`, so that the next tick wakes a
   * dormant link until the peer has replied.
   */
  isInUse = false;
  /** The monotonic time at which this node last had a client's request to forward to the peer. */
  forwardedAtMs: number = Number.NEGATIVE_INFINITY;
  /** True if this node needs the peer's heartbeats. */
  isNeeded = true;
  // The flags of the latest heartbeats on the current control connection.
  sentOptional = false;
  receivedOptional = false;
  sentMemoryFull = false;

  constructor(index: number, name: string, address: Address, uploads: Uploads) {
    this.uploads = uploads;
    this.index = index;
    this.name = name;
    this.address = address;
  }

  /** Records the cluster map version from a heartbeat of the peer. */
  recordMapVersion(version: number): void {
    this.settledVersion = this.#namedVersion;
    this.#namedVersion = version;
  }

  /**
   * Resets the recorded cluster map versions after the control connection was lost, because messages in flight were
   * lost with it.
   */
  resetMapVersions(): void {
    this.settledVersion = 0;
    this.#namedVersion = 0;
  }

  /** Returns true if the peer's liveness thread has recently reported that its main thread is blocked. */
  isStalled(nowMs: number): boolean {
    return nowMs < this.stalledUntilMs;
  }

  /**
   * Restarts the peer's heartbeat timeout after this process was paused for `pauseMs` and could not receive anything.
   * Further pauses in the same silence only suspend the timeout, or a throttled process would never detect a failure.
   */
  resetHeartbeatTimeout(nowMs: number, pauseMs: number): void {
    this.heardAtMs = this.isPresumed ? Math.min(nowMs, this.silentSinceMs + pauseMs) : nowMs;
    this.#presumedAtMs = this.heardAtMs;
  }

  /** True if the peer has sent nothing since this process resumed from a pause, so it may be dead. */
  get isPresumed(): boolean {
    return this.heardAtMs === this.#presumedAtMs;
  }

  /** The time from which the peer's heartbeat timeout counts. */
  get silentSinceMs(): number {
    return Math.max(this.heardAtMs, this.excusedUntilMs);
  }

  /** The typical round-trip time for operators, or null if the peer is not up or has not been measured yet. */
  get roundTripMs(): number | null {
    const { sampledAtMs, typicalMs } = this.roundTrips;
    return this.healthy && Number.isFinite(sampledAtMs) ? Math.round(typicalMs * 10) / 10 : null;
  }

  get healthy(): boolean {
    return this.state === 'up';
  }
}

/**
 * Returns the time to add to the timeout of a query of all nodes. Connecting with TLS, logging in and the query take
 * five round trips, of which each counts as at most a second.
 */
export function queryAllowanceMs(peers: readonly Peer[]): number {
  const longestMs = peers.reduce((ms, peer) => (peer.healthy ? Math.max(ms, peer.roundTrips.typicalMs) : ms), 0);
  return 5 * Math.min(Math.floor(longestMs), 1000);
}
