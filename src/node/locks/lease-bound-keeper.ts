/**
 * Maintains the lease bounds of the partitions of which this node is the primary (L15). A lease bound is an upper
 * limit, stored in the cluster map, on the lease plus lock-delay of every lock in a partition. It determines how long
 * the partition must wait before granting locks after it has lost its lock state.
 *
 *   - A request that needs a higher bound is parked until Raft has committed one. The node raises the bounds of all
 *     its partitions in the same proposal, so that only the first lock with a given lease pays for it: one round trip
 *     on the commander, and two elsewhere. Raising them at login would make a cluster without locks wait after a crash.
 *   - A bound that was not needed for a minute is lowered.
 *   - While any member is stopping, bounds are lowered immediately, and that member waits for the change. Raft may
 *     lose its majority when that member exits, and the cluster restarts without a wait only if the bounds are 0.
 */

import { readU32 } from '../../base/bytes.ts';
import { type ClusterMap, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { type LeaseBoundChange, leaseBoundOf } from '../../cluster/lease-bounds.ts';
import { CHANGES_MAX } from '../../cluster/map-store.ts';
import { ATTACH_SESSION } from '../../protocol/client-codec.ts';
import { converts, keyEndOf, LOCK_DELAY } from '../../protocol/write.ts';
import { delay } from '../../waiting.ts';
import { attachmentIn } from '../connection/session-ownership.ts';
import type { NodeContext } from '../context.ts';
import type { ParkedRequests } from '../partition/parked-requests.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { LeaseGate } from './lease-gate.ts';

/** The observation period after which an unused lease bound is lowered. */
export const LOWER_AFTER_MS = 60_000;
/** The interval at which a proposal that has not taken effect is resent. */
const PROPOSE_AGAIN_MS = 200;
/**
 * Lease bounds are not lowered once the commander has been silent for this long, because they could not be raised
 * again.
 */
const COMMANDER_SILENT_MS = 1000;
/**
 * How long a stopping node waits for the lease bounds of lock-free partitions to be lowered. The shorter time applies
 * to partitions that the node does not host, because it cannot see whether they have locks.
 */
const STOP_WAIT_MS = 2000;
const STOP_WAIT_UNHOSTED_MS = 500;
const STOP_STEP_MS = 10;

export class LeaseBoundKeeper {
  readonly #context: NodeContext;
  readonly #parked: Pick<ParkedRequests, 'leaseBoundsChanged'>;
  readonly #gates: Map<number, LeaseGate> = new Map();
  #followed: ClusterMap['leases'];
  #isProposalDue = false;
  #proposedAtMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext, parked: Pick<ParkedRequests, 'leaseBoundsChanged'>) {
    this.#context = context;
    this.#parked = parked;
  }

  onEpochStarted(primary: PartitionPrimary): void {
    const clusterMap = this.#context.clusterMap as ClusterMap;
    const bound = leaseBoundOf(clusterMap, primary.id);
    this.#gates.set(primary.id, new LeaseGate(primary, bound, clusterMap.settings.maxLeaseMs));
  }

  epochEnded(partition: number): void {
    this.#gates.delete(partition);
  }

  // ---- requests

  /**
   * Returns false if the lock request (LCKK) in `bytes[start, end)` must be parked until the partition's lease bound
   * has been raised.
   */
  admitsLock(primary: PartitionPrimary, bytes: Uint8Array, start: number, end: number, isFirst = false): boolean {
    const gate = this.#gates.get(primary.id) as LeaseGate;
    const attachment = attachmentIn(primary.state.attachments, bytes, start);
    // These requests need no check: the primary rejects them anyway, they convert a lock that the bound already
    // covers, or they skip the wait after a restart and promise no mutual exclusion (C22).
    if (!primary.writable || !gate.isOpen || (attachment < 0 && !isFirst) || converts(bytes, start)) return true;
    const keyEnd = keyEndOf(bytes, start);
    const delayMs = keyEnd === end ? 0 : readU32(bytes, keyEnd + LOCK_DELAY);
    return this.#admits(gate, gate.neededBy(attachment, delayMs));
  }

  /**
   * Returns false if an ATCH request must be parked until the partition's lease bound has been raised. This can happen
   * when the request extends the lease of a session that is already attached.
   */
  admitsAttach(primary: PartitionPrimary, leaseMs: number, bytes: Uint8Array, start: number): boolean {
    if (!primary.writable) return true;
    const gate = this.#gates.get(primary.id) as LeaseGate;
    const { attachments, locks } = primary.state;
    const slot = attachments.findSession(bytes, start + ATTACH_SESSION);
    const isExtension = slot >= 0 && leaseMs > attachments.leaseMs(slot);
    if (isExtension && !this.#admits(gate, leaseMs + locks.requests.longestDelayMs())) return false;
    gate.attaching(leaseMs);
    return true;
  }

  #admits(gate: LeaseGate, neededMs: number): boolean {
    if (gate.admits(neededMs)) return true;
    if (!gate.want(neededMs)) return false;
    for (const other of this.#gates.values()) if (other.isOpen) other.want(neededMs);
    this.#isProposalDue = true;
    this.#context.ports.turn.wake();
    return false;
  }

  // ---- time

  /**
   * Applies changed lease bounds from the cluster map and sends due proposals. Call it just before parked requests are
   * retried, so that no new request can overtake them.
   */
  endOfTurn(): void {
    const { clusterMap } = this.#context;
    if (clusterMap !== null && clusterMap.leases !== this.#followed) {
      this.#followed = clusterMap.leases;
      for (const [partition, gate] of this.#gates) gate.follow(leaseBoundOf(clusterMap, partition));
      this.#parked.leaseBoundsChanged();
    }
    if (this.#isProposalDue) this.#propose();
  }

  tick(): void {
    const { clusterMap, nowMs, stopping } = this.#context;
    if (clusterMap === null || !this.#canChange) return;
    const isStopping = stopping || clusterMap.members.some((member) => member?.health === 'leaving');
    for (const gate of this.#gates.values()) {
      const isDue = isStopping || nowMs - gate.periodStartMs >= LOWER_AFTER_MS;
      if (isDue && gate.endPeriod()) this.#isProposalDue = true;
    }
    if (this.#isProposalDue || nowMs - this.#proposedAtMs >= PROPOSE_AGAIN_MS) this.#propose();
  }

  get #canChange(): boolean {
    const { control, nowMs } = this.#context;
    return nowMs - control.commanderHeardMs < COMMANDER_SILENT_MS;
  }

  #propose(): void {
    const { control, nowMs } = this.#context;
    this.#isProposalDue = false;
    this.#proposedAtMs = nowMs;
    const changes: LeaseBoundChange[] = [];
    for (const gate of this.#gates.values()) {
      const change = gate.change();
      if (change !== null) changes.push(change);
    }
    for (let at = 0; at < changes.length; at += CHANGES_MAX) {
      control.propose({ kind: 'lease-bounds', changes: changes.slice(at, at + CHANGES_MAX) });
    }
  }

  // ---- stopping

  /**
   * Waits during shutdown until the lease bounds that can be lowered have been committed, or until the monotonic time
   * `deadlineMs`.
   */
  async stop(deadlineMs: number): Promise<void> {
    const context = this.#context;
    const startMs = context.touch();
    let announcedMs = Number.NEGATIVE_INFINITY;
    while (context.touch() < deadlineMs && this.#awaitsLowerBounds(context.nowMs - startMs)) {
      this.tick();
      if (context.nowMs - announcedMs >= PROPOSE_AGAIN_MS && this.#announceStop()) announcedMs = context.nowMs;
      await delay(context.ports.timers, STOP_STEP_MS);
    }
  }

  #awaitsLowerBounds(waitedMs: number): boolean {
    const { clusterMap, members, replicas } = this.#context;
    if (clusterMap === null || members.self === NO_MEMBER) return false;
    if (waitedMs >= STOP_WAIT_MS || !this.#canChange) return false;
    return clusterMap.partitions.some(({ primary }, partition) => {
      const gate = this.#gates.get(partition);
      if (gate !== undefined) return gate.canLower;
      const { leaseMs, formerLeaseMs } = leaseBoundOf(clusterMap, partition);
      if (primary === NO_MEMBER || leaseMs === 0 || formerLeaseMs > 0) return false;
      const replica = replicas[partition] ?? null;
      return replica === null ? waitedMs < STOP_WAIT_UNHOSTED_MS : replica.state.locks.size === 0;
    });
  }

  /**
   * Proposes marking this node as leaving in the cluster map, so that other primaries lower their lease bounds. Returns
   * true if a proposal was needed.
   */
  #announceStop(): boolean {
    const { clusterMap, control, members, ports } = this.#context;
    const own = clusterMap?.members[members.self];
    if (own?.health !== 'up' || this.#gates.size === clusterMap?.partitions.length) return false;
    const { slot, incarnation } = own;
    control.propose({ kind: 'leaving', slot, incarnation, nowMs: Math.floor(ports.clock.unixMs()) });
    return true;
  }
}
