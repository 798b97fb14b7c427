/**
 * Everything a node does with partitions, put together: roles and epochs (partitions.ts), entries and acknowledgements
 * (replicator.ts), catching up, in-sync sets, hand-overs, reads that wait. It knows the peers, and no socket.
 */

import { type ClusterMap, NO_MEMBER } from '../cluster/cluster-map.ts';
import { CNFD, LRLS } from '../protocol/opcode.ts';
import type { Connection } from './connection/connection.ts';
import type { Connections } from './connection/connections.ts';
import type { NodeContext } from './context.ts';
import { Durability, type Transfer } from './durable/durability.ts';
import { Deadlocks } from './locks/deadlocks.ts';
import { LeaseBoundKeeper } from './locks/lease-bound-keeper.ts';
import { LockLosses } from './locks/lock-losses.ts';
import { Clearance } from './partition/clearance.ts';
import { LeasedAnswers } from './partition/leased-answers.ts';
import { type HandleAgain, ParkedRequests } from './partition/parked-requests.ts';
import type { PartitionPrimary } from './partition/partition-primary.ts';
import { Partitions, type PartitionsHost } from './partition/partitions.ts';
import type { PrimaryHost } from './partition/primary-host.ts';
import { RoleLog } from './partition/role-log.ts';
import { StaleReads } from './partition/stale-reads.ts';
import { StrictReads } from './partition/strict-reads.ts';
import { Leases } from './peers/leases.ts';
import type { Peer } from './peers/peer.ts';
import { PopularKeys } from './popular/popular-keys.ts';
import { CatchUp } from './replication/catch-up.ts';
import { Followers } from './replication/followers.ts';
import { HandOvers } from './replication/hand-overs.ts';
import { InSyncKeeper, type ReportUnreachable } from './replication/in-sync-keeper.ts';
import { LargeWrites } from './replication/large-writes.ts';
import { Replicator } from './replication/replicator.ts';

/** A primary that says nothing may not have known this incarnation of this node when it was told: it is told again. */
const ANNOUNCE_AGAIN_MS = 500;

/** What the data plane asks of those who come after it. */
export interface DataPlaneHost {
  readonly handleAgain: HandleAgain;
  readonly reportUnreachable: ReportUnreachable;
  readonly transfer: Transfer;
}

export class DataPlane implements PrimaryHost, PartitionsHost {
  readonly connections: Pick<Connections, 'of'>;
  /** Roles: what this node is primary of, and what it follows. */
  readonly partitions: Partitions;
  readonly handOvers: HandOvers;
  readonly leases: Leases;
  /** Replication: entries, values too large for them, snapshots; and who holds what. */
  readonly replicator: Replicator;
  readonly largeWrites: LargeWrites;
  readonly catchUp: CatchUp;
  readonly followers: Followers;
  /** Reads, and what has to wait before it is answered. */
  readonly leasedAnswers: LeasedAnswers;
  readonly strictReads: StrictReads;
  readonly staleReads: StaleReads;
  readonly popularKeys: PopularKeys;
  readonly parked: ParkedRequests;
  /** What time ends, and locks that are lost or wait for each other. */
  readonly clearance: Clearance;
  readonly losses: LockLosses;
  readonly deadlocks: Deadlocks;
  readonly leaseBounds: LeaseBoundKeeper;
  /** The store behind the memory. */
  readonly durability: Durability;
  /** Epochs begun here so far, and those ended by the cluster map. */
  epochsBegun = 0;
  epochsEnded = 0;
  readonly #context: NodeContext;
  readonly #inSync: InSyncKeeper;
  readonly #roles: RoleLog = new RoleLog();

  constructor(context: NodeContext, connections: Pick<Connections, 'of'>, host: DataPlaneHost) {
    this.#context = context;
    this.connections = connections;
    this.leases = new Leases(context, () => this.#voidLeases());
    this.largeWrites = new LargeWrites(context);
    this.replicator = new Replicator(context, this.largeWrites);
    this.catchUp = new CatchUp(context, this.replicator);
    this.followers = new Followers(context);
    this.partitions = new Partitions(context, this.replicator, this);
    this.#inSync = new InSyncKeeper(context, host.reportUnreachable);
    this.staleReads = new StaleReads(context);
    this.durability = new Durability(context, this.partitions, this.replicator, this.staleReads, host.transfer);
    this.handOvers = new HandOvers(context, this.#inSync, this.durability, this.replicator);
    this.leasedAnswers = new LeasedAnswers(context, this.leases);
    this.popularKeys = new PopularKeys(context, this.leasedAnswers);
    this.strictReads = new StrictReads(context, host.handleAgain);
    this.parked = new ParkedRequests(context, host.handleAgain);
    this.clearance = new Clearance(context);
    this.losses = new LockLosses(context);
    this.deadlocks = new Deadlocks(context);
    this.leaseBounds = new LeaseBoundKeeper(context, this.parked);
  }

  // ---- the cluster map

  clusterMapChanged(clusterMap: ClusterMap, before: ClusterMap | null): void {
    this.#forgetFormerIncarnations(clusterMap, before);
    this.staleReads.mapChanging();
    this.partitions.clusterMapChanged(clusterMap, before);
    this.durability.clusterMapChanged(clusterMap, before);
    this.#context.ports.turn.wake();
  }

  #forgetFormerIncarnations(clusterMap: ClusterMap, before: ClusterMap | null): void {
    const skipped = before === null || clusterMap.version !== before.version + 1;
    for (const partition of this.#context.primaries) {
      if (partition === null) continue;
      for (const follower of partition.primary.followers) {
        const { member } = follower;
        const incarnation = clusterMap.members[member]?.incarnation;
        const isOther = incarnation === undefined || before?.members[member]?.incarnation !== incarnation;
        if (!isOther && !(skipped && !follower.inSync)) continue;
        partition.primary.forgot(follower);
        for (const holders of partition.holders.values()) holders.delete(member);
      }
    }
  }

  configured(partition: number): void {
    this.strictReads.configured(partition);
    this.catchUp.configured(partition);
    this.durability.configured(partition);
  }

  epochBegan(partition: PartitionPrimary): void {
    this.epochsBegun += 1;
    this.leaseBounds.epochBegan(partition);
    this.#roles.began(partition.id);
  }

  /** R17: the next primary need not wait for leases to run out. */
  epochEnded(partition: PartitionPrimary): void {
    this.epochsEnded += 1;
    this.leaseBounds.epochEnded(partition.id);
    this.largeWrites.epochEnded(partition);
    this.durability.epochEnded(partition.id);
    const { id, epoch } = partition;
    const frames = this.#context.members.peerOf(this.#context.primaryOf(id))?.control?.frames;
    this.#roles.ended(id);
    if (frames === undefined) return;
    frames.begin(LRLS, 0);
    frames.u16(id);
    frames.u32(epoch);
    frames.end();
  }

  // ---- peers

  /** A peer is another incarnation than before: nothing of it counts (R3, R4). */
  met(peer: Peer): void {
    peer.closedTimestamp.void(this.#context.nowMs);
    peer.pieceDrops.clear();
    peer.entryDrops.clear();
    this.largeWrites.forgotten(peer.slot);
    for (const partition of this.#context.primaries) {
      const follower = partition?.primary.follower(peer.slot) ?? null;
      if (partition === null || follower === null) continue;
      partition.primary.forgot(follower);
      for (const holders of partition.holders.values()) holders.delete(peer.slot);
    }
  }

  /** What was sent and not acknowledged goes out again (R15). */
  linked(peer: Peer): void {
    peer.closedTimestamp.linkChanged();
    peer.entryDrops.linkChanged();
    for (const partition of this.#context.primaries) {
      const follower = partition?.primary.follower(peer.slot) ?? null;
      if (partition === null || follower === null) continue;
      partition.primary.resend(follower);
      partition.commitTold = 0; // the link that broke may have taken it along
      partition.changed();
    }
    for (const backup of this.#context.backups) {
      if (backup === null || backup.primaryMember !== peer.slot) continue;
      backup.announce(this.#context.nowMs);
      this.replicator.acknowledge(backup);
    }
  }

  bulkLost(peer: Peer): void {
    this.largeWrites.linkLost(peer);
    this.catchUp.linkLost(peer);
  }

  /** A heartbeat: `sent` and `echo` are microseconds, as in BEAT. */
  beaten(peer: Peer, vouches: boolean, version: number, sent: number, echo: number): void {
    this.staleReads.beaten(peer, vouches, version, sent, echo);
    this.largeWrites.beaten(peer, echo / 1000);
    this.leases.beaten(peer, version, sent, echo);
    if (this.parked.size > 0) this.#context.ports.turn.wake();
  }

  /** R10: answers only where nothing is known of a later epoch. */
  confirmEpoch(peer: Peer, connection: Connection, partition: number, epoch: number, round: number): void {
    const { clusterMap, members, replicas } = this.#context;
    const entry = clusterMap?.partitions[partition];
    if (entry === undefined || entry.epoch > epoch || !peer.isNamed || members.self === NO_MEMBER) return;
    if ((replicas[partition]?.replica.promised ?? 0) > epoch) return;
    connection.frames.begin(CNFD, round);
    connection.frames.u16(partition);
    connection.frames.u32(epoch);
    connection.frames.end();
  }

  /** Leases that were granted to this node count no more: a clock here cannot be trusted. */
  #voidLeases(): void {
    this.leasedAnswers.void();
    this.staleReads.void();
    for (const peer of this.#context.peers) peer.lease.void();
    for (const partition of this.#context.primaries) partition?.lease.void();
  }

  /** What is held for requests and copies on their way. */
  get bytesOnTheWay(): number {
    let bytes = this.largeWrites.bytes + this.catchUp.bytes + this.parked.bytes + this.strictReads.bytes;
    for (const { uploads } of this.#context.peers) bytes += uploads.bytes;
    for (const replica of this.#context.replicas) bytes += replica?.namedBytes ?? 0;
    return bytes + this.durability.bytes + this.popularKeys.bytes;
  }

  // ---- time

  endOfTurn(): void {
    const { log, clusterMap } = this.#context;
    this.#roles.write(log, clusterMap?.version ?? 0);
    this.losses.endOfTurn();
    this.leaseBounds.endOfTurn();
    if (this.parked.size > 0) this.parked.retry();
    this.strictReads.endOfTurn();
    if (this.handOvers.size > 0) this.handOvers.tick();
    this.replicator.endOfTurn();
    this.durability.endOfTurn();
    this.leasedAnswers.endOfTurn();
  }

  tick(): void {
    const { lacksCommander, members, ports } = this.#context;
    for (const partition of this.#context.primaries) {
      if (partition === null) continue;
      partition.lacksCommander = lacksCommander;
      partition.tick();
      if (partition.primary.isTiring) this.handOvers.begin(partition.id, members.self);
      this.replicator.tellCommit(partition);
    }
    this.replicator.batchesTold();
    this.#announceAgain();
    this.partitions.beginEpochs();
    this.#inSync.tick();
    this.handOvers.tick();
    this.catchUp.tick();
    this.largeWrites.tick();
    this.strictReads.tick();
    this.popularKeys.tick();
    this.deadlocks.tick();
    this.leaseBounds.tick();
    this.durability.tick();
    if (this.parked.size > 0 || this.replicator.pending) ports.turn.wake();
  }

  #announceAgain(): void {
    const { nowMs } = this.#context;
    for (const backup of this.#context.backups) {
      if (backup === null || backup.heard || nowMs - backup.announcedAtMs < ANNOUNCE_AGAIN_MS) continue;
      backup.announce(nowMs);
      this.replicator.acknowledge(backup);
    }
  }
}
