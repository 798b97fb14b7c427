/**
 * Moves partitions back to their preferred primaries, which restores the intended distribution after a failure. The
 * commander sends a transfer request to the current primary, which hands over when it is ready (R17). Only a few
 * transfers run at a time, and only to members that have been in sync for a while.
 */
import { type ClusterMap, type MapPartition, NO_MEMBER, scaledLimit } from './cluster-map.ts';
import { isFlapping, isUpDataMember, memberIn, severityOf, successorOf } from './electorate.ts';
import { isSteady } from './stand-ins.ts';

export interface TransferRequest {
  readonly partition: number;
  readonly to: number;
}

const IN_SYNC_FOR_MS = 2_000;
export const TRANSFER_REQUESTS_MAX = 8;
/**
 * A transfer request that has had no effect for this long goes to the back of the queue, so that others can proceed.
 */
const REQUEST_TIMEOUT_MS = 5_000;
/**
 * The interval for re-evaluating an unchanged cluster map, which is needed because a member's flapping status expires
 * over time.
 */
const RECHECK_MS = 1_000;

interface Waiting {
  readonly to: number;
  sinceMs: number;
  /** The time at which the request was sent, or null if it has not been sent yet. */
  sentMs: number | null;
}

export class TransferRequests {
  /** The pending transfers by partition, oldest first. */
  readonly #waiting = new Map<number, Waiting>();
  #clusterMap: ClusterMap | null = null;
  #refreshedMs = Number.NEGATIVE_INFINITY;

  /** Returns the transfer requests to send now. */
  next(clusterMap: ClusterMap, nowMs: number, unixMs: number): TransferRequest[] {
    if (clusterMap !== this.#clusterMap || nowMs - this.#refreshedMs >= RECHECK_MS)
      this.#refresh(clusterMap, nowMs, unixMs);
    this.#requeueExpired(nowMs);
    let capacity = scaledLimit(clusterMap, TRANSFER_REQUESTS_MAX);
    for (const { sentMs } of this.#waiting.values()) if (sentMs !== null) capacity--;
    const transferRequests: TransferRequest[] = [];
    for (const [partition, waiting] of this.#waiting) {
      if (capacity <= transferRequests.length) break;
      if (waiting.sentMs !== null || nowMs - waiting.sinceMs < IN_SYNC_FOR_MS) continue;
      waiting.sentMs = nowMs;
      transferRequests.push({ partition, to: waiting.to });
    }
    return transferRequests;
  }

  #refresh(clusterMap: ClusterMap, nowMs: number, unixMs: number): void {
    this.#clusterMap = clusterMap;
    this.#refreshedMs = nowMs;
    for (const [index, partition] of clusterMap.partitions.entries()) {
      const to = betterPrimary(clusterMap, partition, unixMs);
      if (this.#waiting.get(index)?.to === to) continue;
      this.#waiting.delete(index);
      if (to !== NO_MEMBER) this.#waiting.set(index, { to, sinceMs: nowMs, sentMs: null });
    }
  }

  #requeueExpired(nowMs: number): void {
    for (const [partition, { to, sentMs }] of this.#waiting) {
      if (sentMs === null || nowMs - sentMs < REQUEST_TIMEOUT_MS) continue;
      this.#waiting.delete(partition);
      this.#waiting.set(partition, { to, sinceMs: nowMs, sentMs: null });
    }
  }
}

/** Returns the slot of the member that should replace the current primary, or NO_MEMBER if the primary should stay. */
export function betterPrimary(clusterMap: ClusterMap, partition: MapPartition, unixMs: number): number {
  const { primary, target, isr } = partition;
  if (primary === NO_MEMBER || (primary === target[0] && severityOf(clusterMap, primary) === 0)) return NO_MEMBER;
  const isGood = (slot: number): boolean => {
    const member = memberIn(clusterMap, slot);
    if (member === null || member.drainTo !== null || member.aside !== undefined) return false;
    return isr.includes(slot) && isUpDataMember(clusterMap, slot) && !isFlapping(member, unixMs);
  };
  const to = target.find(isGood) ?? NO_MEMBER;
  if (to === NO_MEMBER) {
    const successor = successorOf(clusterMap, partition);
    // Until all assigned replicas are in sync, the previous primary stays in sync and would get the role back (H5).
    // It retains its replica until it has handed over, so a flapping successor is good enough once it is steady (H35).
    const mustMove =
      !target.includes(primary) &&
      target.every((slot) => isr.includes(slot)) &&
      target.includes(successor) &&
      (severityOf(clusterMap, successor) > 0 || isSteady(memberIn(clusterMap, successor), unixMs));
    return mustMove || severityOf(clusterMap, successor) < severityOf(clusterMap, primary) ? successor : NO_MEMBER;
  }
  if (to === primary) return NO_MEMBER;
  const isMisplaced = !target.includes(primary) || !isGood(primary);
  return to === target[0] || isMisplaced ? to : NO_MEMBER;
}
