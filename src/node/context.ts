/**
 * What all parts of one node share, made once before them. Each part keeps the context and asks the object that knows: who is
 * in a slot (`members`), whether there is room (`memory`), what this node is primary of (`primaries`). The turn's clock is here, too.
 */
import { Arena } from '../base/arena.ts';
import type { Log, Random } from '../base/ports.ts';
import type { ClusterMap } from '../cluster/cluster-map.ts';
import { NO_MEMBER, type RoutingTable } from '../protocol/hello-codec.ts';
import { AcceptedSecretLog } from './access/accepted-secret-log.ts';
import { Access } from './access/access.ts';
import type { PeerIdentity } from './connection/peer-hello.ts';
import type { ControlPlane } from './control/control-plane.ts';
import { identityOf } from './identity.ts';
import { NodeMemory } from './node-memory.ts';
import type { PartitionBackup } from './partition/partition-backup.ts';
import type { PartitionPrimary } from './partition/partition-primary.ts';
import type { PartitionReplica } from './partition/partition-replica.ts';
import { KnownMembers } from './peers/known-members.ts';
import type { Peer } from './peers/peer.ts';
import type { NodePorts } from './ports.ts';
import { tableOf } from './requests/routing-table.ts';
import type { NodeSettings } from './settings.ts';

/** Ticks come every HEARTBEAT_MS; when none has come for so long, this process has stood still. */
const OVERDUE_MS = 1000;
/**
 * A node that has heard no commander for so long serves nothing any more: others may have gone on without it (R9). They wait
 * for ALL_STOPPED_MS by their own clocks, and this node may notice it a second late.
 */
export const NO_COMMANDER_MS = 25_000;

export class NodeContext {
  readonly settings: NodeSettings;
  readonly ports: NodePorts;
  readonly log: Log;
  readonly random: Random;
  /** Names this process: another one at the same address is another member as far as memory goes (R3). */
  readonly incarnation: Uint8Array;
  /** Raft and the cluster: whoever wants the cluster map changed proposes it there. */
  readonly control: ControlPlane;
  readonly arena: Arena;
  readonly memory: NodeMemory;
  readonly access: Access;

  /** All other nodes that have ever been linked, by their index (links.ts adds them). */
  readonly peers: Peer[] = [];
  /** Which of them the cluster map names, and the own slot. */
  readonly members: KnownMembers;

  /** The cluster map that the partitions here follow; null: none yet. `Partitions` keeps it and the four below. */
  clusterMap: ClusterMap | null = null;
  /** By partition; null: nothing is kept. */
  readonly replicas: (PartitionReplica | null)[] = [];
  readonly primaries: (PartitionPrimary | null)[] = [];
  readonly backups: (PartitionBackup | null)[] = [];
  /** Partitions of which this node is to be primary, and is about to. */
  readonly elected: Set<number> = new Set();

  readonly startedAtMs: number;
  /** Monotonic milliseconds, as of the start of this turn's work. */
  nowMs: number;
  #tickedAtMs: number;
  /** This node is on its way out, and begins nothing new. */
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
    this.arena = new Arena({ low: ports.random.u32(), high: ports.random.u32() });
    this.memory = new NodeMemory(this.arena, settings.memoryBytesMax);
    this.access = new Access(settings.secret, ports, settings);
    const acceptedSecretLog = new AcceptedSecretLog(ports.log);
    this.access.onAcceptedSecret = (from, client): void => acceptedSecretLog.onLogin(from, client);
    this.startedAtMs = ports.clock.monotonicMs();
    this.nowMs = this.startedAtMs;
    this.#tickedAtMs = this.startedAtMs;
    this.members = new KnownMembers(this);
  }

  // ---- time

  /** Reads the clock. */
  touch(): number {
    this.nowMs = this.ports.clock.monotonicMs();
    if (this.nowMs - this.#tickedAtMs > OVERDUE_MS) this.#awoken();
    return this.nowMs;
  }

  /** To be called with each tick, when the clock has been read. */
  ticked(): void {
    this.#tickedAtMs = this.nowMs;
  }

  /** This process has stood still: others may have gone on without it, and nothing is answered before that is looked at. */
  #awoken(): void {
    this.#tickedAtMs = this.nowMs;
    if (!this.lacksCommander) return;
    for (const partition of this.primaries) if (partition !== null) partition.lacksCommander = true;
  }

  /** No commander has been heard for too long (R9). */
  get lacksCommander(): boolean {
    return this.nowMs - Math.max(this.control.commanderHeardMs, this.startedAtMs) > NO_COMMANDER_MS;
  }

  /** Resolves after `ms`. */
  pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.ports.timers.after(ms, resolve);
    });
  }

  // ---- the cluster

  /** How many partitions the cluster has, or is to have. */
  get partitionCount(): number {
    return this.clusterMap?.partitions.length ?? this.settings.partitions;
  }

  /** Slot of the primary that the cluster map names. */
  primaryOf(partition: number): number {
    return this.clusterMap?.partitions[partition]?.primary ?? NO_MEMBER;
  }

  /** What clients are told of the cluster map: one object for as long as that is the same. */
  get table(): RoutingTable {
    if (this.#table === null || this.#tableOf !== this.clusterMap) {
      this.#tableOf = this.clusterMap;
      this.#table = tableOf(this.clusterMap, this.members.self, this.settings);
    }
    return this.#table;
  }

  /** Who this node says that it is when it meets another one. */
  get identity(): PeerIdentity {
    return identityOf(this.settings, this.incarnation, this.control);
  }
}
