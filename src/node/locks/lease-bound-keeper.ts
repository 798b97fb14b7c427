/**
 * Maintains the lease bounds of the partitions of which this node is the primary (L15).
 *
 * - A request that needs a higher bound is parked until Raft has committed one. The node raises the bounds of all its partitions
 *   in the same proposal, so that only the first lock with a given lease pays for that round trip.
 * - A bound that was not needed for a minute is lowered.
 * - While any member is stopping, bounds are lowered immediately, and that member waits for it. It may be the last one that the
 *   Raft majority can lose, and the cluster restarts without a wait only if the bounds are 0 by then.
 */
import { readU32 } from '../../base/bytes.ts';
import { RECOVERY_VERSION } from '../../base/versions.ts';
import { type ClusterMap, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { type LeaseBoundChange, leaseBoundOf } from '../../cluster/lease-bounds.ts';
import { CHANGES_MAX } from '../../cluster/map-store.ts';
import { ATTACH_SESSION } from '../../protocol/client-codec.ts';
import { converts, keyEndOf, LOCK_DELAY } from '../../protocol/write.ts';
import { attachmentIn } from '../connection/session-ownership.ts';
import type { NodeContext } from '../context.ts';
import type { ParkedRequests } from '../partition/parked-requests.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { LeaseGate } from './lease-gate.ts';

/** The observation period after which an unused bound is lowered. */
export const LOWER_AFTER_MS = 60_000;
/** A proposal that has had no effect is repeated after this time. */
const PROPOSE_AGAIN_MS = 200;
/** No bound is lowered when the commander has been silent for this long, because it could not be raised again. */
const COMMANDER_SILENT_MS = 1000;
/** How long a stopping node waits for lower bounds: of partitions that it knows to have no locks, and of those it does not host. */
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

  epochBegan(primary: PartitionPrimary): void {
    const clusterMap = this.#context.clusterMap as ClusterMap;
    const bound = leaseBoundOf(clusterMap, primary.id);
    this.#gates.set(primary.id, new LeaseGate(primary, bound, clusterMap.settings.maxLeaseMs));
  }

  epochEnded(partition: number): void {
    this.#gates.delete(partition);
  }

  // ---- requests

  /** Returns false if the LCKK request in `bytes[start, end)` must be parked until the bound has been raised. */
  admitsLock(primary: PartitionPrimary, bytes: Uint8Array, start: number, end: number): boolean {
    const gate = this.#gates.get(primary.id) as LeaseGate;
    const attachment = attachmentIn(primary.state.attachments, bytes, start);
    // The primary rejects these requests, except for a conversion, whose lock is covered already.
    if (!primary.writable || !gate.isOpen || attachment < 0 || converts(bytes, start)) return true;
    const keyEnd = keyEndOf(bytes, start);
    const delayMs = keyEnd === end ? 0 : readU32(bytes, keyEnd + LOCK_DELAY);
    return this.#admits(gate, gate.neededBy(attachment, delayMs));
  }

  /** Does the same for an ATCH request, which extends the lease of a session that is attached already. */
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

  /** Call this just before parked requests are retried. A raised bound takes effect here, so that no new request overtakes them. */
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
    if (clusterMap === null || !this.#canChange(clusterMap)) return;
    const isStopping = stopping || clusterMap.members.some((member) => member?.health === 'leaving');
    for (const gate of this.#gates.values()) {
      const isDue = isStopping || nowMs - gate.periodStartMs >= LOWER_AFTER_MS;
      if (isDue && gate.endPeriod()) this.#isProposalDue = true;
    }
    if (this.#isProposalDue || nowMs - this.#proposedAtMs >= PROPOSE_AGAIN_MS) this.#propose();
  }

  #canChange({ settings }: ClusterMap): boolean {
    const { control, nowMs } = this.#context;
    return settings.clusterVersion >= RECOVERY_VERSION && nowMs - control.commanderHeardMs < COMMANDER_SILENT_MS;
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

  /** Resolves when the bounds that can be lowered have been committed, or at `deadlineMs` (monotonic). The node is stopping. */
  async stop(deadlineMs: number): Promise<void> {
    const context = this.#context;
    const startMs = context.touch();
    let announcedMs = Number.NEGATIVE_INFINITY;
    while (context.touch() < deadlineMs && this.#awaitsLowerBounds(context.nowMs - startMs)) {
      this.tick();
      if (context.nowMs - announcedMs >= PROPOSE_AGAIN_MS && this.#announceStop()) announcedMs = context.nowMs;
      await context.pause(STOP_STEP_MS);
    }
  }

  #awaitsLowerBounds(waitedMs: number): boolean {
    const { clusterMap, members, replicas } = this.#context;
    if (clusterMap === null || members.self === NO_MEMBER) return false;
    if (waitedMs >= STOP_WAIT_MS || !this.#canChange(clusterMap)) return false;
    return clusterMap.partitions.some(({ primary }, partition) => {
      const gate = this.#gates.get(partition);
      if (gate !== undefined) return gate.canLower;
      const { leaseMs, formerLeaseMs } = leaseBoundOf(clusterMap, partition);
      if (primary === NO_MEMBER || leaseMs === 0 || formerLeaseMs > 0) return false;
      const replica = replicas[partition] ?? null;
      return replica === null ? waitedMs < STOP_WAIT_UNHOSTED_MS : replica.state.locks.size === 0;
    });
  }

  /** Other primaries learn of the stop from the cluster map. Returns true if it had to be proposed. */
  #announceStop(): boolean {
    const { clusterMap, control, members, ports } = this.#context;
    const own = clusterMap?.members[members.self];
    if (own?.health !== 'up' || this.#gates.size === clusterMap?.partitions.length) return false;
    const { slot, incarnation } = own;
    control.propose({ kind: 'leaving', slot, incarnation, nowMs: Math.floor(ports.clock.unixMs()) });
    return true;
  }
}
