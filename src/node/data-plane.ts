/**
 * Wires together the components that operate on a node's partitions: roles and epochs, log replication, snapshots,
 * in-sync sets, hand-overs, reads, locks and persistence. It forwards cluster map changes, peer events and ticks to
 * these components and does no socket I/O itself.
 */

import { type ClusterMap, NO_MEMBER } from '../cluster/cluster-map.ts';
import { CNFD, LRLS } from '../protocol/opcode.ts';
import { BeatFlag, beginNamed } from '../protocol/peer-codec.ts';
import { LockAges } from './admin/lock-ages.ts';
import type { Connection } from './connection/connection.ts';
import type { Connections } from './connection/connections.ts';
import type { NodeContext } from './context.ts';
import { Deadlocks } from './deadlocks/deadlocks.ts';
import { Durability, type Transfer } from './durable/durability.ts';
import { listPartitions } from './duties/member-log.ts';
import { Compactor } from './eviction/compactor.ts';
import { Evictor } from './eviction/evictor.ts';
import { HotKeys } from './hot-keys/hot-keys.ts';
import { LeaseBoundKeeper } from './locks/lease-bound-keeper.ts';
import { LockLosses } from './locks/lock-losses.ts';
import { AbsenceTokens } from './partition/absences.ts';
import { Clearance } from './partition/clearance.ts';
import { LeasedReplies } from './partition/leased-replies.ts';
import { type HandleAgain, ParkedRequests } from './partition/parked-requests.ts';
import type { PartitionPrimary } from './partition/partition-primary.ts';
import { Partitions, type PartitionsHost } from './partition/partitions.ts';
import type { PrimaryHost } from './partition/primary-host.ts';
import { RenewalReplies } from './partition/renewal-replies.ts';
import { StaleReads } from './partition/stale-reads.ts';
import { StrictReads } from './partition/strict-reads.ts';
import type { WaveProgress } from './partition/wave-spans.ts';
import { Leases } from './peers/leases.ts';
import type { Peer } from './peers/peer.ts';
import { RoundTrips } from './peers/round-trips.ts';
import { Policies } from './policies/policies.ts';
import { CatchUp } from './replication/catch-up.ts';
import { Followers } from './replication/followers.ts';
import { HandOvers } from './replication/hand-overs.ts';
import { InSyncKeeper, type ReportUnreachable } from './replication/in-sync-keeper.ts';
import { LargeWrites } from './replication/large-writes.ts';
import { Replicator } from './replication/replicator.ts';
import { Turns } from './turns/turns.ts';
import { Polls } from './watch/polls.ts';

/**
 * How long a backup waits for its primary to respond before it announces its log position again. The primary ignores an
 * announcement from an incarnation that it does not know yet.
 */
const ANNOUNCE_AGAIN_MS = 500;

/** Callbacks from the data plane into components that are constructed after it. */
export interface DataPlaneHost {
  readonly handleAgain: HandleAgain;
  readonly reportUnreachable: ReportUnreachable;
  readonly transfer: Transfer;
}

export class DataPlane implements PrimaryHost, PartitionsHost {
  readonly connections: Pick<Connections, 'of'>;
  /** Partition roles: which partitions this node serves as primary and which as backup. */
  readonly partitions: Partitions;
  readonly handOvers: HandOvers;
  readonly leases: Leases;
  /** Replication of log entries, large values and snapshots, and the state of the followers. */
  readonly replicator: Replicator;
  readonly largeWrites: LargeWrites;
  readonly catchUp: CatchUp;
  readonly followers: Followers;
  /** Read handling, and requests that must wait before they can be served. */
  readonly leasedReplies: LeasedReplies;
  readonly strictReads: StrictReads;
  readonly renewals: RenewalReplies;
  readonly staleReads: StaleReads;
  readonly hotKeys: HotKeys;
  readonly parked: ParkedRequests;
  readonly polls: Polls;
  readonly turns: Turns;
  readonly waveProgress: WaveProgress = { effective: 0 };
  readonly absenceTokens: AbsenceTokens = new AbsenceTokens();
  /** Cleanup of expired state, notifications about lost locks, deadlock detection and lease bounds. */
  readonly clearance: Clearance;
  readonly evictor: Evictor;
  readonly policies: Policies;
  readonly losses: LockLosses;
  readonly lockAges: LockAges;
  readonly deadlocks: Deadlocks;
  readonly leaseBounds: LeaseBoundKeeper;
  /** Persists the keys to the durable store. */
  readonly durability: Durability;
  /** The number of epochs that this node has started as primary. */
  epochsBegun = 0;
  readonly #context: NodeContext;
  readonly #inSync: InSyncKeeper;
  readonly #compactor: Compactor;
  /**
   * The partitions for which this node became or stopped being primary in this event-loop turn. They share a log line,
   * because one node failure moves many partitions.
   */
  readonly #begun: number[] = [];
  readonly #ended: number[] = [];

  constructor(context: NodeContext, connections: Pick<Connections, 'of'>, host: DataPlaneHost) {
    this.#context = context;
    this.connections = connections;
    this.leases = new Leases(context, () => this.#invalidateLeases());
    this.largeWrites = new LargeWrites(context);
    this.replicator = new Replicator(context, this.largeWrites);
    this.evictor = new Evictor(context, this.replicator);
    this.policies = new Policies(context, this);
    this.#compactor = new Compactor(context);
    this.followers = new Followers(context);
    this.partitions = new Partitions(context, this.replicator, this);
    this.#inSync = new InSyncKeeper(context, host.reportUnreachable);
    this.staleReads = new StaleReads(context, this.evictor.uses);
    this.durability = new Durability(context, this.partitions, this.replicator, this.staleReads, host.transfer);
    this.catchUp = new CatchUp(context, this.replicator, this.durability.baseCopies);
    this.handOvers = new HandOvers(context, this.#inSync, this.durability, this.replicator);
    this.leasedReplies = new LeasedReplies(context, this.leases);
    this.hotKeys = new HotKeys(context, this.leasedReplies);
    this.strictReads = new StrictReads(context, host.handleAgain);
    this.renewals = new RenewalReplies(context, this.strictReads);
    this.parked = new ParkedRequests(context, host.handleAgain);
    this.turns = new Turns(context, this.parked, host.handleAgain);
    this.polls = new Polls(context, this);
    this.clearance = new Clearance(context);
    this.losses = new LockLosses(context);
    this.lockAges = new LockAges(context);
    this.deadlocks = new Deadlocks(context);
    this.leaseBounds = new LeaseBoundKeeper(context, this.parked);
  }

  // ---- the cluster map

  clusterMapChanged(clusterMap: ClusterMap, before: ClusterMap | null): void {
    this.#forgetRestartedFollowers(clusterMap, before);
    this.staleReads.mapChanging();
    this.partitions.clusterMapChanged(clusterMap, before);
    this.followers.updateHistory();
    this.durability.clusterMapChanged(clusterMap, before);
    this.evictor.onSettingsChanged();
    this.policies.onMapChanged();
    this.#context.ports.turn.wake();
  }

  #forgetRestartedFollowers(clusterMap: ClusterMap, before: ClusterMap | null): void {
    const skipped = before === null || clusterMap.version !== before.version + 1;
    if (!skipped && clusterMap.members === before.members) return;
    for (const partition of this.#context.primaries) {
      if (partition === null) continue;
      for (const follower of partition.primary.followers) {
        const { member } = follower;
        const incarnation = clusterMap.members[member]?.incarnation;
        const isOther = incarnation === undefined || before?.members[member]?.incarnation !== incarnation;
        if (!isOther && !(skipped && !follower.inSync)) continue;
        partition.primary.resetFollower(follower);
        for (const holders of partition.holders.values()) holders.delete(member);
      }
    }
  }

  configured(partition: number): void {
    this.strictReads.configured(partition);
    this.catchUp.configured(partition);
    this.durability.configured(partition);
  }

  onEpochStarted(partition: PartitionPrimary): void {
    this.epochsBegun += 1;
    this.leaseBounds.onEpochStarted(partition);
    this.polls.onEpochStarted(partition);
    this.#begun.push(partition.id);
  }

  /**
   * Cleans up after this node stops being a partition's primary. It also releases its leases, so that the next primary
   * does not have to wait for them to expire (R17).
   */
  epochEnded(partition: PartitionPrimary): void {
    this.leaseBounds.epochEnded(partition.id);
    this.largeWrites.epochEnded(partition);
    this.durability.epochEnded(partition.id);
    this.polls.epochEnded(partition);
    this.turns.epochEnded(partition);
    const { id, epoch } = partition;
    const frames = this.#context.members.peerOf(this.#context.primaryOf(id))?.control?.frames;
    this.#ended.push(id);
    if (frames === undefined) return;
    beginNamed(frames, LRLS, 0, id, epoch);
    frames.end();
  }

  // ---- peers

  /**
   * Handles a peer that has a new incarnation. The peer has restarted and lost its data, so everything that it
   * acknowledged before is discarded (R3, R4).
   */
  onPeerRestarted(peer: Peer): void {
    peer.closedTimestamp.void(this.#context.nowMs);
    peer.roundTrips = new RoundTrips();
    peer.pieceDrops.clear();
    peer.entryDrops.clear();
    this.largeWrites.onMemberRestarted(peer.slot);
    for (const partition of this.#context.primaries) {
      const follower = partition?.primary.follower(peer.slot) ?? null;
      if (partition === null || follower === null) continue;
      partition.primary.resetFollower(follower);
      for (const holders of partition.holders.values()) holders.delete(peer.slot);
    }
  }

  /** Handles a new control link to a peer by resending everything that the peer has not acknowledged (R15). */
  onControlLinked(peer: Peer): void {
    peer.closedTimestamp.linkChanged();
    peer.entryDrops.linkChanged();
    for (const partition of this.#context.primaries) {
      const follower = partition?.primary.follower(peer.slot) ?? null;
      if (partition === null || follower === null) continue;
      partition.primary.resend(follower);
      partition.commitSent = 0; // The last commit notification may have been lost with the previous link.
      partition.changed();
    }
    for (const backup of this.#context.backups) {
      if (backup === null || backup.primaryMember !== peer.slot) continue;
      backup.announce(this.#context.nowMs);
      this.replicator.acknowledge(backup);
    }
  }

  onBulkLinkLost(peer: Peer): void {
    this.largeWrites.linkLost(peer);
    this.catchUp.linkLost(peer);
  }

  /** Handles a heartbeat from a peer. `sent` and `echo` are the timestamps from the BEAT frame, in microseconds. */
  onHeartbeat(peer: Peer, flags: number, version: number, sent: number, echo: number): void {
    this.staleReads.onHeartbeat(peer, (flags & BeatFlag.vouches) !== 0, version, sent, echo);
    this.largeWrites.onHeartbeat(peer, echo / 1000);
    this.leases.onHeartbeat(peer, (flags & BeatFlag.longLease) !== 0, version, sent, echo);
  }

  /**
   * Replies to a primary that asks whether its epoch is still current, as it does for strict reads. Sends no reply if
   * this node knows of a later epoch (R10).
   */
  confirmEpoch(peer: Peer, connection: Connection, partition: number, epoch: number, round: number): void {
    const { clusterMap, members, replicas } = this.#context;
    const entry = clusterMap?.partitions[partition];
    if (entry === undefined || entry.epoch > epoch || !peer.isNamed || members.self === NO_MEMBER) return;
    if ((replicas[partition]?.core.promised ?? 0) > epoch) return;
    beginNamed(connection.frames, CNFD, round, partition, epoch);
    connection.frames.end();
  }

  /** Invalidates all leases that were granted to this node, because the local clock has proved unreliable. */
  #invalidateLeases(): void {
    this.leasedReplies.void();
    this.staleReads.void();
    for (const peer of this.#context.peers) peer.lease.void();
    for (const partition of this.#context.primaries) partition?.lease.void();
  }

  /** The memory held by in-flight requests, uploads, snapshots, store batches, hot-key copies and watches, in bytes. */
  get inFlightBytes(): number {
    const bytes = this.transferBytes + this.parked.bytes + this.strictReads.bytes + this.turns.bytes;
    return bytes + this.durability.bytes + this.hotKeys.bytes + this.polls.bytes + this.#context.feedBudget.bytes;
  }

  /** The part of `inFlightBytes` that large values and snapshots use in transit between nodes. */
  get transferBytes(): number {
    let bytes = this.largeWrites.bytes + this.catchUp.bytes;
    for (const { uploads } of this.#context.peers) bytes += uploads.bytes;
    for (const replica of this.#context.replicas) bytes += replica?.namedBytes ?? 0;
    return bytes;
  }

  // ---- time

  endOfTurn(): void {
    if (this.#begun.length > 0) this.#logRoles('primary of partitions', this.#begun.splice(0));
    if (this.#ended.length > 0) this.#logRoles('no longer primary of partitions', this.#ended.splice(0));
    this.losses.endOfTurn();
    this.leaseBounds.endOfTurn();
    this.turns.endOfTurn();
    if (this.parked.size > 0) this.parked.retry();
    this.polls.endOfTurn();
    if (this.renewals.size > 0) this.renewals.sendDue();
    this.strictReads.endOfTurn();
    if (this.handOvers.size > 0) this.handOvers.tick();
    if (this.policies.isOn) this.policies.runRound();
    this.evictor.endOfTurn();
    if (this.evictor.isOn || this.policies.quotas?.evictsAny) this.#compactor.check();
    this.replicator.endOfTurn();
    this.durability.endOfTurn();
    this.leasedReplies.endOfTurn();
  }

  tick(): void {
    const { lacksCommander, members, ports, idle } = this.#context;
    const isMaintenanceDue = idle.isMaintenanceDue || this.parked.size > 0;
    for (const partition of this.#context.primaries) {
      if (partition === null) continue;
      partition.lacksCommander = lacksCommander;
      partition.tick();
      if (partition.primary.needsNewEpoch) this.handOvers.begin(partition.id, members.self);
      this.replicator.sendCommitPoint(partition);
    }
    this.replicator.closeBatches();
    this.#announceAgain();
    this.partitions.beginEpochs();
    if (isMaintenanceDue && idle.sweepFrom === 0) this.followers.updateHistory();
    if (isMaintenanceDue) this.#inSync.tick();
    if (this.handOvers.size > 0) this.handOvers.tick();
    if (isMaintenanceDue) this.catchUp.tick();
    this.largeWrites.tick();
    if (isMaintenanceDue) this.#compactor.check();
    this.strictReads.tick();
    this.polls.tick();
    this.turns.tick();
    this.#context.feedBudget.ticks += 1;
    this.hotKeys.tick();
    this.policies.quotas?.usage.update();
    this.deadlocks.tick();
    if (this.#context.nowMs >= this.lockAges.dueAtMs) this.lockAges.step();
    if (isMaintenanceDue && idle.sweepFrom === 0) this.leaseBounds.tick();
    this.durability.tick();
    if (
      this.parked.size + this.renewals.size > 0 ||
      this.replicator.pending ||
      this.evictor.isOn ||
      this.policies.quotas !== null
    )
      ports.turn.wake();
  }

  #logRoles(event: string, ids: readonly number[]): void {
    const { log, clusterMap } = this.#context;
    log.write('info', event, { count: ids.length, partitions: listPartitions(ids), book: clusterMap?.version ?? 0 });
  }

  #announceAgain(): void {
    const { nowMs, backups, idle } = this.#context;
    const end = Math.min(backups.length, idle.sweepFrom + idle.sweepLength);
    for (let id = idle.sweepFrom; id < end; id += 1) {
      const backup = backups[id] ?? null;
      if (backup === null || backup.hasReceivedRecord || nowMs - backup.announcedAtMs < ANNOUNCE_AGAIN_MS) continue;
      backup.announce(nowMs);
      this.replicator.acknowledge(backup);
    }
  }
}
