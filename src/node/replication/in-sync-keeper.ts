/**
 * Maintains the in-sync sets of the partitions of which this node is primary. It proposes removing followers that are
 * unreachable, too slow (R18) or set aside (H29), and adding followers that have caught up (R19).
 *
 * A change takes effect only through the cluster map. Until then, writes wait both for the followers being removed and
 * for those being added. A proposal is valid for one version of the partition's map entry, so the primary withdraws an
 * obsolete proposal by advancing that version.
 */

import { isNeeded } from '../../cluster/aside.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import type { Command } from '../../cluster/commands.ts';
import { minOf, severityOf, successorOf } from '../../cluster/electorate.ts';
import { STALLED_MS } from '../../cluster/failure-detector.ts';
import { type Follower, FollowerState } from '../../replication/follower.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { HEARTBEAT_MS, SILENCE_MS } from '../peers/peer.ts';
import { IN_FLIGHT_PER_FOLLOWER_MAX, SlowFollowers } from './slow-followers.ts';

/**
 * The interval at which a pending proposal is resent, because it may have been lost or sent to a previous commander.
 */
const RESEND_MS = 400;
/** A follower keeps up if it acknowledges an entry within its round trip plus this time. */
const KEEPING_UP_MS = 250;
/**
 * The round trip that is assumed for a follower whose link has not been measured. It covers the longest links, and a
 * follower that keeps up with it is still not too slow (R18).
 */
const UNMEASURED_ROUND_TRIP_MS = 500;

/**
 * Reports unreachable followers to the commander when removing them would shrink the in-sync set below its minimum size
 * (R18).
 */
export type ReportUnreachable = (partition: PartitionPrimary, unreachable: readonly number[]) => void;

interface Proposal {
  readonly version: number;
  readonly command: Command;
  /** The followers that the proposal removes because they were unreachable. */
  readonly gone: readonly Follower[];
  sentAtMs: number;
}

export class InSyncKeeper {
  readonly #context: NodeContext;
  readonly #report: ReportUnreachable;
  readonly #slow: SlowFollowers = new SlowFollowers();
  /** The pending proposals, by partition ID. */
  readonly #proposals: Map<number, Proposal> = new Map();
  /**
   * For each follower that trails the commit point, the position that it must reach and the time at which it is due.
   */
  readonly #goals: WeakMap<Follower, { readonly position: number; readonly dueMs: number }> = new WeakMap();
  #reportedAtMs = 0;
  /** True if the current sweep over the partitions reports unreachable followers. */
  #reports = false;

  constructor(context: NodeContext, report: ReportUnreachable) {
    this.#context = context;
    this.#report = report;
  }

  /** Returns whether this node has a pending proposal to change the partition's in-sync set. */
  isProposing(partition: number): boolean {
    const proposal = this.#proposals.get(partition);
    return proposal !== undefined && proposal.version === this.#context.clusterMap?.partitions[partition]?.version;
  }

  tick(): void {
    const { clusterMap, primaries, nowMs, idle } = this.#context;
    if (clusterMap === null) return;
    if (idle.sweepFrom === 0) this.#reports = nowMs - this.#reportedAtMs > RESEND_MS;
    if (idle.sweepFrom === 0 && this.#reports) this.#reportedAtMs = nowMs;
    const end = Math.min(primaries.length, idle.sweepFrom + idle.sweepLength);
    for (let id = idle.sweepFrom; id < end; id += 1) {
      const partition = primaries[id] ?? null;
      if (partition === null) this.#proposals.delete(id);
      else this.#checkPartition(partition, clusterMap, clusterMap.partitions[id] as MapPartition);
    }
  }

  #checkPartition(partition: PartitionPrimary, clusterMap: ClusterMap, entry: MapPartition): void {
    if (!this.#isSettled(partition.id, entry)) return;
    if (partition.closedFor !== null || this.#isStable(partition, clusterMap)) return;
    const gone = partition.primary.followers.filter((one) => one.inSync && !this.#isReachable(one));
    const { nowMs, members } = this.#context;
    const slow = partition.primary.followers.filter(
      (one) => one.inSync && this.#slow.isTooSlow(one, partition.log, nowMs, members.roundTripMs(one.member)),
    );
    const isWanted = (one: Follower): boolean => this.#isNeeded(partition, clusterMap, one, [...gone, ...slow]);
    const joining = partition.primary.followers.filter((one) => this.#mayJoin(partition, entry, one) && isWanted(one));
    for (const one of partition.primary.followers)
      if (!one.inSync) this.#awaitIfClose(partition, one, joining.includes(one));
    const mayLose = entry.isr.length - minOf(clusterMap, entry);
    // Unreachable and slow followers are removed in separate proposals, so that neither group blocks the removal of the
    // other.
    if (gone.length > 0 && gone.length <= mayLose)
      return this.#propose('shrink', partition, clusterMap, entry, gone, gone);
    if (slow.length > 0 && slow.length <= mayLose) {
      for (const { member } of slow) this.#slow.penalize(member, nowMs);
      return this.#propose('shrink', partition, clusterMap, entry, slow);
    }
    const spare = partition.primary.followers.find((one) => one.inSync && !isWanted(one));
    if (spare !== undefined && mayLose > 0) return this.#propose('shrink', partition, clusterMap, entry, [spare]);
    // Adding a follower may make it possible to remove followers that the minimum size currently protects.
    const ready = joining.filter(({ match }) => match >= partition.primary.commit);
    if (ready.length > 0) return this.#proposeExpand(partition, clusterMap, entry, ready);
    // A primary never shrinks the in-sync set below the minimum itself. It leaves the decision to the commander (R18).
    if (gone.length > 0 && this.#reports) {
      const unreachable = partition.primary.followers.filter((one) => !this.#isReachable(one));
      this.#report(
        partition,
        unreachable.map(({ member }) => member),
      );
    }
  }

  /**
   * Returns true if the in-sync set needs no attention: all in-sync followers are reachable and up to date, and no
   * other follower is about to join. This check covers the common case without allocating.
   */
  #isStable({ primary, log }: PartitionPrimary, { members }: ClusterMap): boolean {
    const { followers } = primary;
    for (let index = 0; index < followers.length; index += 1) {
      const follower = followers[index] as Follower;
      if (follower.inSync ? !this.#isReachable(follower) : follower.state === FollowerState.following) return false;
      if (follower.inSync ? members[follower.member]?.aside !== undefined : follower.proposed) return false;
      // A follower that is behind must be monitored for slowness.
      if (follower.inSync && follower.match < log.next) return false;
    }
    return log.usedBytes <= IN_FLIGHT_PER_FOLLOWER_MAX;
  }

  /**
   * Returns true if the partition has no pending proposal. Otherwise resends or withdraws the proposal when that is
   * due, and returns false.
   */
  #isSettled(id: number, entry: MapPartition): boolean {
    const proposal = this.#proposals.get(id);
    if (proposal === undefined) return true;
    const { version } = proposal;
    if (entry.version !== version) {
      this.#proposals.delete(id);
      return true;
    }
    const { nowMs } = this.#context;
    if (nowMs - proposal.sentAtMs > RESEND_MS) {
      proposal.sentAtMs = nowMs;
      this.#context.control.propose(
        this.#isWanted(proposal) ? proposal.command : { kind: 'touch', partition: id, version },
      );
    }
    return false;
  }

  /**
   * Returns false if a follower that the proposal removes has become reachable again. This can happen because a
   * proposal may be pending for a long time while there is no commander.
   */
  #isWanted({ gone }: Proposal): boolean {
    return !gone.some((follower) => this.#isReachable(follower));
  }

  #isReachable({ member }: Follower): boolean {
    const peer = this.#context.members.peerOf(member);
    if (peer === null) {
      // The peer's incarnation differs from the one in the cluster map, which will be updated soon.
      const other = this.#context.members.anyPeerOf(member);
      return other !== null && this.#context.nowMs - other.lostAtMs <= SILENCE_MS;
    }
    if (peer.control === null) return this.#context.nowMs - peer.lostAtMs <= SILENCE_MS;
    if (peer.state !== 'silent') return true;
    // A peer whose main thread is stalled gets the same extra time that the commander gives it.
    const { nowMs } = this.#context;
    return nowMs - peer.silentSinceMs < STALLED_MS && (peer.isStalled(nowMs) || this.#mayBeOwnFault(member));
  }

  /** Returns true if a silent member is not marked down, and this node's link to a healthy one has stalled. */
  #mayBeOwnFault(silent: number): boolean {
    const { clusterMap, peers, nowMs } = this.#context;
    const isSound = (slot: number): boolean =>
      clusterMap?.members[slot]?.health === 'up' && severityOf(clusterMap, slot) === 0;
    return (
      isSound(silent) &&
      peers.some(({ healthy, slot, roundTrips }) => healthy && isSound(slot) && roundTrips.stalls.bitsAt(nowMs) !== 0)
    );
  }

  /**
   * Returns whether a follower may be added to the in-sync set once it has reached the commit point (R19). It must have
   * acknowledged the log in this epoch, including the epoch's first entry.
   *
   * It must also have applied the partition's current map entry, because a member that was unassigned and then
   * reassigned has discarded the entries that it acknowledged earlier.
   */
  #mayJoin({ primary }: PartitionPrimary, entry: MapPartition, follower: Follower): boolean {
    if (follower.inSync || follower.state !== FollowerState.following) return false;
    // A slow follower is better than none if writes are blocked, or if a stopping primary needs a successor (R17).
    if (!primary.frozen && !this.#lacksSuccessor(entry) && !this.#slow.mayReturn(follower.member, this.#context.nowMs))
      return false;
    if (follower.match <= primary.barrier) return false;
    const isWanted = entry.target.includes(follower.member) || entry.eligible.includes(follower.member);
    const peer = this.#context.members.peerOf(follower.member);
    return isWanted && peer?.healthy === true && peer.settledVersion >= entry.version;
  }

  /** Returns true if this node is stopping and has no replica to hand the partition to. */
  #lacksSuccessor(entry: MapPartition): boolean {
    const { clusterMap } = this.#context;
    return clusterMap?.members[entry.primary]?.health === 'leaving' && successorOf(clusterMap, entry) === NO_MEMBER;
  }

  /** Returns false for a follower that is set aside, unless the partition or its durable set needs it (H29). */
  #isNeeded(
    { id, replica }: PartitionPrimary,
    clusterMap: ClusterMap,
    { member }: Follower,
    failing: readonly Follower[],
  ): boolean {
    const { aside, id: nodeId = 0 } = clusterMap.members[member] ?? {};
    if (aside === undefined) return true;
    const entry = clusterMap.partitions[id] as MapPartition;
    const unreachable = failing.map((one) => one.member);
    if (isNeeded(clusterMap, entry, member, unreachable)) return true;
    if (replica.gate === null || clusterMap.store?.kind !== 'local' || aside.reason === 'disk') return false;
    const { stall, stored } = replica.gate;
    return stall !== null || (stored.durable.includes(nodeId) && stored.durable.length <= minOf(clusterMap, entry));
  }

  /**
   * Makes commits wait briefly for a joining follower that keeps up, but is farther away than the in-sync replicas.
   * Under steady writes, it would otherwise never reach the commit point. The partition must have no pending proposal.
   */
  #awaitIfClose(partition: PartitionPrimary, follower: Follower, isJoining: boolean): void {
    const { nowMs, members, primaries, idle } = this.#context;
    const skippedMs = (Math.ceil(primaries.length / idle.sweepLength) - 1) * HEARTBEAT_MS; // See H26.
    const { commit } = partition.primary;
    follower.mayJoin = isJoining;
    const goal = this.#goals.get(follower);
    const isInTime = isJoining && goal !== undefined && nowMs <= goal.dueMs;
    if ((isInTime && follower.match < goal.position) || (isJoining && follower.match >= commit)) return;
    const wasAwaited = follower.proposed;
    const roundTripMs = members.peerOf(follower.member)?.roundTripMs ?? UNMEASURED_ROUND_TRIP_MS;
    follower.proposed = isInTime;
    if (isJoining)
      this.#goals.set(follower, {
        position: commit,
        dueMs: nowMs + skippedMs + KEEPING_UP_MS + roundTripMs,
      });
    if (wasAwaited) partition.changed();
  }

  /**
   * Proposes adding the `ready` followers to the in-sync set. From this point on, they must acknowledge every write.
   */
  #proposeExpand(
    partition: PartitionPrimary,
    clusterMap: ClusterMap,
    entry: MapPartition,
    ready: readonly Follower[],
  ): void {
    for (const follower of ready) follower.proposed = true;
    for (const follower of ready) follower.mayJoin = false;
    partition.lease.setGrantors([...new Set([...partition.lease.grantors, ...ready.map(({ member }) => member)])]);
    this.#propose('expand', partition, clusterMap, entry, ready);
  }

  #propose(
    kind: 'shrink' | 'expand',
    partition: PartitionPrimary,
    clusterMap: ClusterMap,
    entry: MapPartition,
    followers: readonly Follower[],
    gone: readonly Follower[] = [],
  ): void {
    const members = followers.map(({ member: slot }) => ({
      slot,
      incarnation: clusterMap.members[slot]?.incarnation ?? '',
    }));
    const { version, epoch } = entry;
    const command: Command = { kind, partition: partition.id, version, epoch, by: this.#context.members.self, members };
    this.#proposals.set(partition.id, { version, command, gone, sentAtMs: this.#context.nowMs });
    this.#context.control.propose(command);
  }
}
