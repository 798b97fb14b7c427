/**
 * Holds the state that all components of a node share: the settings, the cluster map, the members, the partition
 * replicas, the memory accounting and a cached clock reading. The context is created first and passed to each
 * component.
 */

import { Arena } from '../base/arena.ts';
import type { Log, Random } from '../base/ports.ts';
import type { ClusterMap } from '../cluster/cluster-map.ts';
import { NO_MEMBER, type RoutingTable } from '../protocol/hello-codec.ts';
import { PROTOCOL_VERSION_OLDEST } from '../protocol/limits.ts';
import { FeedBudget, feedBytesFor } from '../state/feeds/feed-budget.ts';
import { AcceptedSecretLog } from './access/accepted-secret-log.ts';
import { Access } from './access/access.ts';
import { AuditTrail } from './audit/audit-trail.ts';
import type { PeerIdentity } from './connection/peer-hello.ts';
import { tableOf } from './connection/routing-table.ts';
import type { ControlPlane } from './control/control-plane.ts';
import type { ControlIdentity } from './control/host.ts';
import { IdleWatch } from './idle-watch.ts';
import { LockWaitStats } from './locks/lock-waits.ts';
import { NodeMemory } from './node-memory.ts';
import { EpochGuard } from './partition/epoch-guard.ts';
import type { PartitionBackup } from './partition/partition-backup.ts';
import type { PartitionPrimary } from './partition/partition-primary.ts';
import type { PartitionReplica } from './partition/partition-replica.ts';
import { SessionShares } from './partition/session-shares.ts';
import { TransactionStats } from './partition/transaction-stats.ts';
import { CloneGuard } from './peers/clone-guard.ts';
import { KnownMembers } from './peers/known-members.ts';
import { OptionAgreement } from './peers/option-agreement.ts';
import type { Peer } from './peers/peer.ts';
import type { NodePorts } from './ports.ts';
import type { NodeSettings } from './settings.ts';

/** If the periodic tick (every HEARTBEAT_MS) has not run for this long, the process is assumed to have been paused. */
const PAUSE_THRESHOLD_MS = 1000;
/**
 * A node stops serving after this long without contact with a commander (the Raft leader), because the cluster may have
 * been recovered without it (R9). A recovery waits for ALL_STOPPED_MS, which allows for clock drift and for this node
 * noticing the timeout a second late.
 */
export const NO_COMMANDER_MS = 25_000;

export class NodeContext {
  readonly settings: NodeSettings;
  readonly ports: NodePorts;
  readonly log: Log;
  readonly random: Random;
  /**
   * A random ID for this run of the process. A restarted node has a new incarnation, which tells other nodes that it
   * has lost its in-memory data (R3).
   */
  readonly incarnation: Uint8Array;
  /** The control plane, which runs Raft. All changes to the cluster map are proposed through it. */
  readonly control: ControlPlane;
  readonly arena: Arena;
  readonly memory: NodeMemory;
  readonly feedBudget: FeedBudget;
  readonly transactions: TransactionStats = new TransactionStats();
  readonly lockWaits: LockWaitStats = new LockWaitStats();
  readonly access: Access;
  readonly audit: AuditTrail;
  readonly shares: SessionShares = new SessionShares(this);
  readonly idle: IdleWatch = new IdleWatch(this);
  readonly epochGuard: EpochGuard = new EpochGuard(this);

  /** Every other node to which this node has ever had a link, indexed by peer index. `Links` adds the entries. */
  readonly peers: Peer[] = [];
  /** Maps the member slots of the cluster map to peers, and holds this node's own slot. */
  readonly members: KnownMembers;
  /** The options that the other nodes have announced, and how they differ from this node's. */
  readonly agreement: OptionAgreement = new OptionAgreement(this);
  readonly clones: CloneGuard = new CloneGuard(this);

  /**
   * The cluster map that the local partitions currently follow, or null before the first map arrives. `Partitions`
   * maintains this field and the next four.
   */
  clusterMap: ClusterMap | null = null;
  /**
   * The local replicas and their roles. Each array is indexed by partition ID, with null where this node has no such
   * replica or role.
   */
  readonly replicas: (PartitionReplica | null)[] = [];
  readonly primaries: (PartitionPrimary | null)[] = [];
  readonly backups: (PartitionBackup | null)[] = [];
  /** The partitions for which this node has been elected primary but has not yet started its epoch. */
  readonly elected: Set<number> = new Set();
  /** For each partition, the time at which this node last began to hand over or take over its primary role as planned. */
  readonly handOverBeganMs: Map<number, number> = new Map();

  readonly startedAtMs: number;
  /**
   * The cached reading of the monotonic clock, in milliseconds. `touch()` updates it when the node starts processing an
   * event.
   */
  nowMs: number;
  #tickedAtMs: number;
  /** True from the start of a shutdown, during which the node first hands over its partitions. */
  isStopRequested = false;
  /** True while the node is shutting down and accepts no new work. */
  stopping = false;
  #table: RoutingTable | null = null;
  #tableOf: ClusterMap | null = null;

  constructor(settings: NodeSettings, ports: NodePorts, incarnation: Uint8Array, control: ControlPlane) {
    this.settings = settings;
    this.ports = ports;
    this.log = ports.log;
    this.random = ports.random;
    this.incarnation = incarnation;
    this.control = control;
    this.arena = new Arena({ low: ports.random.u32(), high: ports.random.u32() }, settings.arenaBytes);
    this.arena.onSweepDue = (): void => ports.timers.atTurnEnd(this.#sweep);
    this.memory = new NodeMemory(this.arena, settings.memoryBytesMax);
    this.feedBudget = new FeedBudget(feedBytesFor(settings.memoryBytesMax));
    this.access = new Access(settings.secret, ports, settings);
    this.audit = new AuditTrail(ports.log, settings);
    const acceptedSecretLog = new AcceptedSecretLog(ports.log, () => this.table.members);
    this.access.onAcceptedSecret = (from, client): void => acceptedSecretLog.onLogin(from, client);
    this.startedAtMs = ports.clock.monotonicMs();
    this.nowMs = this.startedAtMs;
    this.#tickedAtMs = this.startedAtMs;
    this.members = new KnownMembers(this);
  }

  /** Frees one slice of the blocks of cleared tables in each event-loop turn. */
  readonly #sweep = (): void => {
    if (!this.stopping && this.arena.sweep()) this.ports.timers.atTurnEnd(this.#sweep);
  };

  // ---- time

  /** Updates `nowMs` from the monotonic clock and returns it. Also detects whether the process was paused. */
  touch(): number {
    this.nowMs = this.ports.clock.monotonicMs();
    if (this.nowMs - this.#tickedAtMs > PAUSE_THRESHOLD_MS) this.#onResumedFromPause();
    return this.nowMs;
  }

  /** Records that the periodic tick has run. Call it on every tick, after `touch()`. */
  ticked(): void {
    this.#tickedAtMs = this.nowMs;
  }

  /**
   * Handles a resume after a process pause. The cluster may have continued without this node, so the primaries must
   * stop serving right away if the commander timeout has passed.
   */
  #onResumedFromPause(): void {
    this.#tickedAtMs = this.nowMs;
    if (!this.lacksCommander) return;
    for (const partition of this.primaries) if (partition !== null) partition.lacksCommander = true;
  }

  /** True if this node has had no contact with a commander for longer than NO_COMMANDER_MS (R9). */
  get lacksCommander(): boolean {
    return this.nowMs - Math.max(this.control.commanderHeardMs, this.startedAtMs) > NO_COMMANDER_MS;
  }

  // ---- the cluster

  /** The number of partitions in the cluster map, or the configured number if there is no map yet. */
  get partitionCount(): number {
    return this.clusterMap?.partitions.length ?? this.settings.partitions;
  }

  /** Returns the member slot of the partition's primary according to the cluster map, or NO_MEMBER if there is none. */
  primaryOf(partition: number): number {
    return this.clusterMap?.partitions[partition]?.primary ?? NO_MEMBER;
  }

  /** The routing table that is sent to clients. It is cached until the cluster map changes. */
  get table(): RoutingTable {
    if (this.#table === null || this.#tableOf !== this.clusterMap) {
      this.#tableOf = this.clusterMap;
      this.#table = tableOf(this.clusterMap, this.members.self, this.settings);
    }
    return this.#table;
  }

  /** The identity that this node presents to other nodes during login. */
  get identity(): PeerIdentity {
    return identityOf(this.settings, this.incarnation, this.control);
  }
}

/**
 * Returns the node's identity and its configured cluster settings. `control` is null while the control plane is being
 * constructed.
 */
export function identityOf(
  settings: NodeSettings,
  incarnation: Uint8Array,
  control: ControlPlane | null,
): PeerIdentity & ControlIdentity {
  const { nodeId = 0, clusterId = '', clusterMap = null } = control ?? {};
  const { address, members, partitions, replicas, cluster, zone, isWitness, maxLeaseMs, onLoss, isNew, own } = settings;
  const role = isWitness ? 'witness' : 'data';
  const configured = { partitions, replicas, min: settings.minInSync, maxLeaseMs, onLoss, isNew, own };
  const clusterVersion = clusterMap?.settings.clusterVersion ?? PROTOCOL_VERSION_OLDEST;
  return {
    address,
    nodeId,
    clusterId,
    clusterVersion,
    members,
    founders: members,
    expect: settings.expect ?? 0,
    cluster,
    zone,
    role,
    incarnation,
    ...configured,
  };
}
