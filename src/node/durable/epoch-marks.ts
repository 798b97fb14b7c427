/**
 * Tracks, on the primary of one epoch, how far each member has stored the partition. From these watermarks the primary
 * derives three things:
 *
 * - the settled position, up to which all writes are durably stored (S11);
 * - the durable set, the members whose local stores must have a write before it is settled (S12);
 * - the floor, a revision in the cluster map that every healthy stored copy has reached (S16).
 *
 * Every member of the durable set has every settled write, for these reasons. A primary settles a position only when
 * all members of the current set, and of any set that it has proposed, have stored it. A member is added only once it
 * has stored the settled position and the epoch's barrier entry, which follows everything that a previous primary could
 * acknowledge. Removing a member is always safe.
 */
import { compareRevisions, NO_REVISION, type Revision } from '../../base/revision.ts';
import type { ClusterMap, MapMember, NodeId } from '../../cluster/cluster-map.ts';
import { memberOf, minOf } from '../../cluster/electorate.ts';
import type { DurableSetsCommand, FloorsCommand } from '../../cluster/map-store.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { DurablePartition } from './durable-partition.ts';

const LATE_MS = { through: 1000, behind: 10_000 } as const;
const PROPOSE_AGAIN_MS = 400;
/**
 * How long a primary that has no store waits for a backup with a store to report, and the minimum interval at which it
 * then raises the floor (S28).
 */
const UNSTORED_MS = 1000;

type SetChange = DurableSetsCommand['changes'][number];

interface Watermark {
  readonly incarnation: string;
  readonly position: number;
  readonly revision: Revision;
}

export class EpochWatermarks {
  readonly partition: DurablePartition;
  readonly primary: PartitionPrimary;
  /** The settled log position that was last sent to the followers. */
  sentPosition = 0;
  /** The highest log position for which a follower holds back a read. */
  awaitedPosition = 0;
  /** Maps a node to the log position that its store has reached, and to the incarnation that reported this position. */
  readonly #marks: Map<NodeId, Watermark> = new Map();
  #highest: Revision = NO_REVISION;
  #highestBefore: Revision = NO_REVISION;
  /**
   * The pending proposal to change the durable set. It may still be committed until the set's version in the cluster
   * map has moved on, so it must be honoured until then (R1).
   */
  #proposal: SetChange | null = null;
  #proposedAtMs = 0;
  /** The earliest time at which `unstoredFloor` may raise the floor, or null before its first call (S28). */
  #unstoredDueMs: number | null = null;

  constructor(partition: DurablePartition, primary: PartitionPrimary) {
    this.partition = partition;
    this.primary = primary;
  }

  onWatermark({ id, incarnation }: MapMember, position: number, revision: Revision): void {
    this.#marks.set(id, { incarnation, position, revision });
    if (compareRevisions(revision, this.#highest) > 0) this.#highest = revision;
  }

  #positionOf(member: MapMember | null): number {
    const mark = this.#marks.get(member?.id ?? -1);
    return mark !== undefined && mark.incarnation === member?.incarnation ? mark.position : 0;
  }

  get #proposed(): SetChange | null {
    return this.#proposal?.version === this.partition.stored.durableVersion ? this.#proposal : null;
  }

  settledPosition(clusterMap: ClusterMap): number {
    const { entry, stored } = this.partition;
    if (clusterMap.store?.kind === 'shared') return this.#positionOf(clusterMap.members[entry.primary] ?? null);
    if (stored.durable.length < minOf(clusterMap, entry)) return 0;
    const position = this.#lowestPosition(clusterMap, stored.durable);
    const proposed = this.#proposed;
    return proposed === null ? position : Math.min(position, this.#lowestPosition(clusterMap, proposed.members));
  }

  #lowestPosition(clusterMap: ClusterMap, members: readonly NodeId[]): number {
    let lowest = Number.POSITIVE_INFINITY;
    for (const id of members) lowest = Math.min(lowest, this.#positionOf(memberOf(clusterMap, id)));
    return lowest;
  }

  /** Returns the addresses of the members that have not yet stored the partition's latest change. */
  laggingMembers(clusterMap: ClusterMap): string[] {
    const { entry, notes, stored } = this.partition;
    return clusterMap.members.flatMap((member) => {
      const counts = member !== null && (entry.isr.includes(member.slot) || stored.durable.includes(member.id));
      return counts && this.#positionOf(member) < notes.lastChange ? [member.address] : [];
    });
  }

  /**
   * Returns the change to the partition's durable set that should be proposed now, or null if there is none. A pending
   * proposal is repeated periodically.
   */
  nextSetChange(clusterMap: ClusterMap, nowMs: number): SetChange | null {
    if (this.#proposed === null) this.#proposal = this.#desiredSetChange(clusterMap, nowMs);
    else if (nowMs - this.#proposedAtMs < PROPOSE_AGAIN_MS) return null;
    this.#proposedAtMs = nowMs;
    return this.#proposal;
  }

  #desiredSetChange(clusterMap: ClusterMap, nowMs: number): SetChange | null {
    const { id, entry, stored, settled, times } = this.partition;
    const { epoch, barrier } = this.primary.primary;
    const lateMs = LATE_MS[clusterMap.store?.mode ?? 'behind'];
    const members = entry.isr.flatMap((slot) => {
      const member = clusterMap.members[slot] as MapMember;
      const position = this.#positionOf(member);
      const hasAll = stored.durable.includes(member.id) || (position >= settled && position > barrier);
      return hasAll && times.ageMs(position, nowMs) < lateMs ? [member.id] : [];
    });
    const isSame = members.length === stored.durable.length && members.every((one) => stored.durable.includes(one));
    if (isSame || members.length < minOf(clusterMap, entry)) return null;
    return { partition: id, epoch, version: stored.durableVersion, members };
  }

  /**
   * Returns a proposal to raise the partition's floor (the minimum revision for an automatic load) to the applied
   * revision, if this primary has no store and no other replica can store its changes. Outdated copies on other nodes
   * can then be loaded only by an operator (S28). Returns null otherwise.
   */
  unstoredFloor(clusterMap: ClusterMap, nowMs: number): FloorsCommand['changes'][number] | null {
    const { id, entry, stored, replica, notes, settled } = this.partition;
    this.#unstoredDueMs ??= nowMs + (entry.isr.length > 1 ? UNSTORED_MS : 0);
    if (nowMs < this.#unstoredDueMs || notes.lastChange <= settled) return null;
    // A backup with a local store reports its watermarks even while that store is failing.
    if (entry.isr.some((slot) => this.#hasReported(clusterMap.members[slot] as MapMember))) return null;
    const { appliedEpoch: epoch, appliedOperation: operation } = replica.state;
    if (compareRevisions({ epoch, operation }, stored.floor) <= 0) return null;
    this.#unstoredDueMs = nowMs + UNSTORED_MS;
    return { partition: id, epoch: this.primary.epoch, floor: { epoch, operation, logMs: this.primary.logTimeMs() } };
  }

  #hasReported({ id, incarnation }: MapMember): boolean {
    return this.#marks.get(id)?.incarnation === incarnation;
  }

  /**
   * Returns a proposal to raise the partition's floor, or null if the cluster map is up to date. Call it once per floor
   * interval. With local stores the floor trails by one interval, so that slower members can reach it. With a shared
   * store it is the latest watermark.
   */
  floorChange({ store }: ClusterMap): FloorsCommand['changes'][number] | null {
    const { id, stored, replica, settled, inheritedUntil } = this.partition;
    const { epoch, operation } = store?.kind === 'shared' ? this.#highest : this.#highestBefore;
    // Writes from before a switch to `through` mode were acknowledged without being settled.
    const isThrough = store?.mode === 'through' && settled >= inheritedUntil;
    this.#highestBefore = isThrough ? this.#highestSettled() : this.#highest;
    const floor = { epoch, operation, logMs: this.primary.logTimeMs() };
    const hasDeadlines = replica.state.keys.earliestDeadlineMs() < Number.POSITIVE_INFINITY;
    return hasDeadlines || compareRevisions(floor, stored.floor) > 0
      ? { partition: id, epoch: this.primary.epoch, floor }
      : null;
  }

  /**
   * Returns the highest watermark that is settled. In `through` mode, no later write has been acknowledged, so losing
   * the only store with such a write must not block the load.
   */
  #highestSettled(): Revision {
    let highest = this.#highestBefore;
    for (const { position, revision } of this.#marks.values())
      if (position <= this.partition.settled && compareRevisions(revision, highest) > 0) highest = revision;
    return highest;
  }
}
