/**
 * What the primary of one epoch knows of its partition's copies, and makes of it: the settled point (S11), the durable set (S12) and
 * the floor (S16).
 *
 * Why every member of the durable set has each answered write: a primary settles only what all of the set that it knows, and of the
 * one it has proposed, have stored. A member comes in only with the settled point, and with the barrier, behind all that a former
 * primary can ever answer. Taking members out is harmless.
 */
import { smallestOf } from '../../base/arrays.ts';
import { compareRevisions, NO_REVISION, type Revision } from '../../base/revision.ts';
import type { ClusterMap, MapMember, NodeId } from '../../cluster/cluster-map.ts';
import { memberOf, minOf } from '../../cluster/electorate.ts';
import type { DurableSetsCommand, FloorsCommand } from '../../cluster/map-store.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { DurablePartition } from './durable-partition.ts';

const LATE_MS = { through: 1000, behind: 10_000 } as const;
const PROPOSE_AGAIN_MS = 400;
/** S28: how long a primary without the store waits for a backup that has it, and how often it raises the floor. */
const UNSTORED_MS = 1000;

type SetChange = DurableSetsCommand['changes'][number];

export class EpochMarks {
  readonly partition: DurablePartition;
  readonly primary: PartitionPrimary;
  /** The settled point that followers were told. */
  told = 0;
  /** By node: the position of its copy, as the incarnation that said so had it. */
  readonly #marks: Map<NodeId, { readonly incarnation: string; readonly position: number }> = new Map();
  #highest: Revision = NO_REVISION;
  #highestBefore: Revision = NO_REVISION;
  /** It ends when the cluster map has passed its version, and not before (R1). */
  #proposal: SetChange | null = null;
  #proposedAtMs = 0;
  /** S28: the earliest time at which `unstoredFloor` raises the floor; null before its first call. */
  #unstoredDueMs: number | null = null;

  constructor(partition: DurablePartition, primary: PartitionPrimary) {
    this.partition = partition;
    this.primary = primary;
  }

  marked({ id, incarnation }: MapMember, position: number, revision: Revision): void {
    this.#marks.set(id, { incarnation, position });
    if (compareRevisions(revision, this.#highest) > 0) this.#highest = revision;
  }

  #positionOf(member: MapMember | null): number {
    const mark = this.#marks.get(member?.id ?? -1);
    return mark !== undefined && mark.incarnation === member?.incarnation ? mark.position : 0;
  }

  get #proposed(): SetChange | null {
    return this.#proposal?.version === this.partition.stored.durableVersion ? this.#proposal : null;
  }

  settledIn(clusterMap: ClusterMap): number {
    const { entry, stored } = this.partition;
    if (clusterMap.store?.kind === 'shared') return this.#positionOf(clusterMap.members[entry.primary] ?? null);
    if (stored.durable.length < minOf(clusterMap, entry)) return 0;
    const needed = [...stored.durable, ...(this.#proposed?.members ?? [])];
    return smallestOf(needed.map((id) => this.#positionOf(memberOf(clusterMap, id))));
  }

  /** Addresses of the members whose copies are waited for. */
  lacking(clusterMap: ClusterMap): string[] {
    const { entry, notes, stored } = this.partition;
    return clusterMap.members.flatMap((member) => {
      const counts = member !== null && (entry.isr.includes(member.slot) || stored.durable.includes(member.id));
      return counts && this.#positionOf(member) < notes.lastChange ? [member.address] : [];
    });
  }

  /** To be proposed now; null: nothing. */
  setChange(clusterMap: ClusterMap, nowMs: number): SetChange | null {
    if (this.#proposed === null) this.#proposal = this.#betterSet(clusterMap, nowMs);
    else if (nowMs - this.#proposedAtMs < PROPOSE_AGAIN_MS) return null;
    this.#proposedAtMs = nowMs;
    return this.#proposal;
  }

  #betterSet(clusterMap: ClusterMap, nowMs: number): SetChange | null {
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
   * S28: returns a floor at the applied revision if this primary, which lacks the store, has changes that no replica can store.
   * The copies of previous holders are then below the floor, and only an operator can have them loaded. Returns null otherwise.
   */
  unstoredFloor(clusterMap: ClusterMap, nowMs: number): FloorsCommand['changes'][number] | null {
    const { id, entry, stored, kept, notes, settled } = this.partition;
    this.#unstoredDueMs ??= nowMs + (entry.isr.length > 1 ? UNSTORED_MS : 0);
    if (nowMs < this.#unstoredDueMs || notes.lastChange <= settled) return null;
    // A backup with a local store reports its marks even while that store fails.
    if (entry.isr.some((slot) => this.#hasReported(clusterMap.members[slot] as MapMember))) return null;
    const { appliedEpoch: epoch, appliedOperation: operation } = kept.state;
    if (compareRevisions({ epoch, operation }, stored.floor) <= 0) return null;
    this.#unstoredDueMs = nowMs + UNSTORED_MS;
    return { partition: id, epoch: this.primary.epoch, floor: { epoch, operation, logMs: this.primary.logTimeMs() } };
  }

  #hasReported({ id, incarnation }: MapMember): boolean {
    return this.#marks.get(id)?.incarnation === incarnation;
  }

  /** To be asked once in each period of floors; null: the cluster map has it. A shared copy has no others to wait for. */
  floorChange(isShared: boolean): FloorsCommand['changes'][number] | null {
    const { id, stored, kept } = this.partition;
    const { epoch, operation } = isShared ? this.#highest : this.#highestBefore;
    this.#highestBefore = this.#highest;
    const floor = { epoch, operation, logMs: this.primary.logTimeMs() };
    const hasDeadlines = kept.state.keys.earliestDeadlineMs() < Number.POSITIVE_INFINITY;
    return hasDeadlines || compareRevisions(floor, stored.floor) > 0
      ? { partition: id, epoch: this.primary.epoch, floor }
      : null;
  }
}
