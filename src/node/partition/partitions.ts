/**
 * Starts and ends a node's role for each partition (primary, backup or none) as the cluster map changes (R1). Before a
 * new primary starts, it waits until no previous primary can serve reads under a lease that this node granted (R12).
 */

import { assert } from '../../base/assert.ts';
import type { TimerHandle } from '../../base/ports.ts';
import { epochWaitMs } from '../../cluster/clock-epochs.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { electorateOf, hasTooFewInSync, wantedMin } from '../../cluster/electorate.ts';
import { PartitionState } from '../../state/partition-state.ts';
import type { NodeContext } from '../context.ts';
import type { LockNotices } from '../locks/lock-notices.ts';
import { RestartWaits } from '../locks/restart-waits.ts';
import type { Replicator } from '../replication/replicator.ts';
import { PartitionBackup } from './partition-backup.ts';
import { PartitionPrimary } from './partition-primary.ts';
import { PartitionReplica, type TakeUpload } from './partition-replica.ts';
import type { PrimaryHost } from './primary-host.ts';

/** The callbacks through which the node is notified of changes to its partition roles. */
export interface PartitionsHost {
  readonly durability: { awaitsStore(partition: number): boolean };
  onEpochStarted(partition: PartitionPrimary): void;
  /** Called when this node stops being a partition's primary, so that pending work outside the log can be aborted. */
  epochEnded(partition: PartitionPrimary): void;
  /** Called when this node's role for a partition or the partition's in-sync set may have changed. */
  configured(partition: number): void;
}

/** Returns true if the previous primary has given up its role, and has not failed, restarted or been ousted. */
function wasHandedOver(entry: MapPartition, old: MapPartition, clusterMap: ClusterMap, before: ClusterMap): boolean {
  const previous = before.members[old.primary];
  // The last hand-over of a member that is being removed can also end its membership.
  const current = clusterMap.members[old.primary] ?? previous;
  if (!previous || !current || entry.eligible.includes(old.primary)) return false;
  return current.health !== 'down' && current.incarnation === previous.incarnation;
}

export class Partitions {
  /**
   * Counts how often a new primary had to wait for a previous primary's lease, and how often a backup's log was
   * truncated.
   */
  waitsForPreviousLeases = 0;
  truncations = 0;
  /** Creates the empty state of a partition. */
  makeState: (partition: number, takeUpload: TakeUpload) => PartitionState;
  readonly #context: NodeContext;
  readonly #replicator: Replicator;
  readonly #host: PartitionsHost & PrimaryHost;
  readonly #previousLeases: PreviousLeases;
  readonly #restartWaits: RestartWaits;
  /** The subscriptions of lock holders in the partitions for which this node is about to start another epoch. */
  readonly #previousNotices: Map<number, LockNotices> = new Map();
  /** The timer for the earliest epoch that is waiting to start, and the time at which it fires. */
  #timer: TimerHandle | null = null;
  #timerDueMs: number = Number.POSITIVE_INFINITY;

  constructor(context: NodeContext, replicator: Replicator, host: PartitionsHost & PrimaryHost) {
    this.#context = context;
    this.#replicator = replicator;
    this.#host = host;
    this.makeState = (_, takeUpload): PartitionState =>
      new PartitionState(context.arena, takeUpload, context.feedBudget);
    this.#previousLeases = new PreviousLeases(context);
    this.#restartWaits = new RestartWaits(context);
  }

  entry(partition: number): MapPartition {
    const entry = this.#context.clusterMap?.partitions[partition];
    assert(entry !== undefined, 'the cluster map must have an entry for every partition');
    return entry;
  }

  /**
   * Reconfigures the partitions after the cluster map has changed. `context.members` must already reflect the new map.
   */
  clusterMapChanged(clusterMap: ClusterMap, before: ClusterMap | null): void {
    const { replicas, members } = this.#context;
    this.#context.clusterMap = clusterMap;
    if (replicas.length !== clusterMap.partitions.length) this.#resize(clusterMap.partitions.length);
    const others = before === null || members.changedSelf || wantedMin(clusterMap) !== wantedMin(before);
    for (let partition = 0; partition < clusterMap.partitions.length; partition += 1) {
      const entry = clusterMap.partitions[partition] as MapPartition;
      const old = before?.partitions[partition] ?? null;
      if (entry === old && !others) continue;
      this.#previousLeases.changed(partition, entry, old, clusterMap, before);
      this.#restartWaits.changed(partition, entry, old);
      if (entry.primary === members.self && old !== null && old.epoch !== entry.epoch) {
        if (wasHandedOver(entry, old, clusterMap, before as ClusterMap))
          this.#context.handOverBeganMs.set(partition, this.#context.nowMs);
        else this.#context.handOverBeganMs.delete(partition);
      }
      this.#configure(partition, entry);
    }
  }

  #resize(count: number): void {
    const { replicas, primaries, backups } = this.#context;
    assert(replicas.length === 0, 'the number of partitions must not change');
    for (let partition = 0; partition < count; partition += 1) {
      replicas.push(null);
      primaries.push(null);
      backups.push(null);
    }
  }

  // ---- roles

  #configure(partition: number, entry: MapPartition): void {
    const { self } = this.#context.members;
    const isHosted = self !== NO_MEMBER && hostsPartition(entry, self);
    const primary = this.#context.primaries[partition] ?? null;
    if (primary !== null && (entry.primary !== self || entry.epoch !== primary.epoch)) this.#endEpoch(primary);
    if (entry.primary !== self) this.#previousNotices.delete(partition);
    this.#endBackup(partition, entry);
    this.#context.elected.delete(partition);
    if (isHosted) this.#discardIfOutdated(partition, entry);
    if (entry.primary === self && self !== NO_MEMBER) this.#beginOrWait(partition, entry);
    else if (isHosted) this.#follow(partition, entry);
    else this.#drop(partition);
    this.#host.configured(partition);
  }

  #endEpoch(primary: PartitionPrimary): void {
    this.#context.primaries[primary.id] = null;
    this.#previousNotices.set(primary.id, primary.locks.notices);
    primary.end();
    this.#host.epochEnded(primary);
  }

  #endBackup(partition: number, entry: MapPartition): void {
    const backup = this.#context.backups[partition] ?? null;
    if (backup === null) return;
    if (backup.epoch === entry.epoch && backup.primaryMember === entry.primary) return;
    backup.ended = true;
    if (backup.backup.truncated > 0) this.truncations += 1;
    this.#context.backups[partition] = null;
  }

  /** Discards the local replica if its data predates the partition's latest restart after a total loss (R9). */
  #discardIfOutdated(partition: number, entry: MapPartition): void {
    const replica = this.#context.replicas[partition] ?? null;
    if (replica === null || replica.core.isEmpty || replica.core.epochs.lastEpoch >= entry.firstEpoch) return;
    replica.forget();
  }

  /** Returns this node's replica of a partition, and creates an empty one if there is none. */
  ensureReplica(partition: number): PartitionReplica {
    const known = this.#context.replicas[partition] ?? null;
    if (known !== null) return known;
    const replica = new PartitionReplica(
      partition,
      (takeUpload) => this.makeState(partition, takeUpload),
      this.#context.memory.retained,
    );
    this.#context.replicas[partition] = replica;
    return replica;
  }

  #follow(partition: number, entry: MapPartition): void {
    if (this.#context.backups[partition] !== null && this.#context.backups[partition] !== undefined) return;
    const backup = new PartitionBackup(this.ensureReplica(partition), entry.epoch, entry.primary);
    this.#context.backups[partition] = backup;
    backup.announce(this.#context.nowMs);
    this.#replicator.acknowledge(backup);
  }

  /** Discards the local replica of a partition that is no longer assigned to this node. */
  #drop(partition: number): void {
    const backup = this.#context.backups[partition] ?? null;
    if (backup !== null) backup.ended = true;
    this.#context.backups[partition] = null;
    this.#context.replicas[partition]?.forget();
    this.#context.replicas[partition] = null;
  }

  // ---- epochs

  #beginOrWait(partition: number, entry: MapPartition): void {
    const primary = this.#context.primaries[partition] ?? null;
    if (primary !== null) return this.#reconfigure(primary, entry);
    this.#context.elected.add(partition);
    this.beginEpochs([partition]);
  }

  /**
   * Starts the epochs that no longer wait for the store, for a predecessor's leases (R12) or for the wall clock (L2).
   * By default, it examines all partitions for which this node has been elected.
   */
  beginEpochs(partitions: Iterable<number> = this.#context.elected): void {
    if (this.#context.elected.size === 0) return;
    const now = this.#context.touch();
    const unixMs = this.#context.ports.clock.unixMs();
    let earliest = Number.POSITIVE_INFINITY;
    let waitsForLeases = false;
    for (const partition of [...partitions]) {
      if (!this.#context.elected.has(partition) || this.#host.durability.awaitsStore(partition)) continue;
      const leasesUntil = this.#previousLeases.untilMs(partition);
      const until = Math.max(leasesUntil, now + epochWaitMs(this.entry(partition).epoch, unixMs));
      waitsForLeases ||= now < leasesUntil;
      if (now >= until) this.#begin(partition);
      else earliest = Math.min(earliest, until);
    }
    if (waitsForLeases) this.waitsForPreviousLeases += 1;
    if (earliest >= this.#timerDueMs) return;
    this.#timer?.cancel();
    this.#timerDueMs = earliest;
    this.#timer = this.#context.ports.timers.after(earliest - now, () => {
      this.#timerDueMs = Number.POSITIVE_INFINITY;
      this.beginEpochs();
    });
  }

  #begin(partition: number): void {
    this.#context.elected.delete(partition);
    const entry = this.entry(partition);
    const unixMs = this.#context.ports.clock.unixMs();
    const primary = new PartitionPrimary(
      this.ensureReplica(partition),
      { epoch: entry.epoch, unixMs },
      this.#context,
      this.#host,
    );
    primary.locksFromMs = this.#restartWaits.locksFromMs(primary, entry);
    primary.locks.notices.inherit(this.#previousNotices.get(partition));
    this.#previousNotices.delete(partition);
    this.#context.primaries[partition] = primary;
    this.#reconfigure(primary, entry);
    primary.changed();
    this.#host.onEpochStarted(primary);
    this.#host.configured(partition);
  }

  /**
   * Updates a primary's followers, in-sync set and lease grantors from the partition's entry in the cluster map (R5,
   * R8).
   */
  #reconfigure(partition: PartitionPrimary, entry: MapPartition): void {
    const { self } = this.#context.members;
    const { primary } = partition;
    const others = [...new Set([...entry.isr, ...entry.eligible, ...entry.target])].filter((slot) => slot !== self);
    for (const { member } of [...primary.followers]) if (!others.includes(member)) primary.unfollow(member);
    // A proposed addition to the in-sync set stays in force until the partition's version in the cluster map changes
    // (R1).
    const isSettled = partition.version !== entry.version;
    partition.version = entry.version;
    for (const slot of others) {
      const follower = primary.follower(slot) ?? primary.follow(slot);
      follower.inSync = entry.isr.includes(slot);
      if (isSettled) follower.proposed = false;
    }
    primary.frozen = hasTooFewInSync(this.#context.clusterMap as ClusterMap, entry);
    const proposed = primary.followers.filter((follower) => follower.proposed).map(({ member }) => member);
    partition.lease.setGrantors([...new Set([...electorateOf(entry), ...proposed])].filter((slot) => slot !== self));
    partition.advance();
    partition.changed();
  }

  /**
   * Handles a previous primary's notice that it no longer serves reads in `epoch` or earlier, which may let this node
   * start as primary (R17).
   */
  released(partition: number, epoch: number): void {
    if (partition >= this.#context.replicas.length) return;
    this.#previousLeases.released(partition, epoch);
    this.beginEpochs([partition]);
  }
}

function hostsPartition({ isr, eligible, target, primary }: MapPartition, slot: number): boolean {
  return primary === slot || isr.includes(slot) || eligible.includes(slot) || target.includes(slot);
}

/**
 * Tracks the leases that this node granted to previous primaries, which may still be serving reads under them (R12).
 * Before this node serves a partition as the new primary, it waits for those leases to expire, unless the previous
 * primary has released them (R17) or is known to have restarted.
 */
class PreviousLeases {
  readonly #context: NodeContext;
  /**
   * For each partition, the monotonic time until which a previous primary may serve reads, and that primary's epoch.
   */
  readonly #untilMs: number[] = [];
  readonly #epochs: number[] = [];
  /** For each partition, the highest epoch whose primary has released its leases. */
  readonly #released: number[] = [];

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /**
   * Records the lease of the previous primary when a partition's entry in the cluster map changes. `old` is the
   * previous entry, or null if it is unknown.
   */
  changed(
    partition: number,
    entry: MapPartition,
    old: MapPartition | null,
    clusterMap: ClusterMap,
    before: ClusterMap | null,
  ): void {
    if (old !== null && old.primary === entry.primary && old.epoch === entry.epoch) return;
    const skipped = old === null || before === null || clusterMap.version !== before.version + 1;
    if (skipped) return this.#wait(partition, this.#context.members.latestGrantMs(), entry.epoch - 1);
    if (old.primary === NO_MEMBER || old.primary === this.#context.members.self) return;
    const member = before.members[old.primary] ?? null;
    const now = clusterMap.members[old.primary] ?? null;
    // The same node id with a new incarnation proves that the previous primary's process has exited.
    const isDead = member !== null && now !== null && member.id === now.id && member.incarnation !== now.incarnation;
    if (!isDead) this.#wait(partition, this.#context.members.grantedUntilMs(old.primary), old.epoch);
  }

  #wait(partition: number, untilMs: number, epoch: number): void {
    if (untilMs <= this.#context.nowMs) return;
    this.#untilMs[partition] = Math.max(this.#untilMs[partition] ?? untilMs, untilMs);
    this.#epochs[partition] = epoch;
  }

  released(partition: number, epoch: number): void {
    this.#released[partition] = Math.max(this.#released[partition] ?? 0, epoch);
  }

  untilMs(partition: number): number {
    const until = this.#untilMs[partition] ?? Number.NEGATIVE_INFINITY;
    return (this.#released[partition] ?? 0) >= (this.#epochs[partition] ?? 0) ? Number.NEGATIVE_INFINITY : until;
  }
}
