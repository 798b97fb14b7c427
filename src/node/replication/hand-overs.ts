/**
 * Performs planned hand-overs of the primary role (R17). The primary holds back new requests, waits until the target
 * replica has the entire log, and proposes the target as the new primary. Once the cluster map has changed, clients are
 * redirected.
 *
 * If the outcome of the proposal is unknown, the primary cannot simply resume. It first commits a no-op change
 * (`touch`) on the same partition version, which invalidates the proposal.
 */

import type { MapPartition } from '../../cluster/cluster-map.ts';
import { FollowerState } from '../../replication/follower.ts';
import type { NodeContext } from '../context.ts';
import type { Durability } from '../durable/durability.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { InSyncKeeper } from './in-sync-keeper.ts';
import type { Replicator } from './replicator.ts';

/**
 * The time within which the target must catch up, in addition to two round trips. After that, the hand-over is
 * cancelled without having been proposed.
 */
const DRAIN_MS = 2000;
/**
 * How long a hand-over waits for the batch that is being written to the durable store. After that, the next primary
 * stores those writes (S5).
 */
const STORING_MS = 1000;
/** If a hand-over proposal has not been applied after this long, the primary withdraws it. */
const WITHDRAW_AFTER_MS = 1000;
const RESEND_MS = 300;
const REASON = 'the primary role is being handed over to another node';

interface HandOver {
  readonly partition: PartitionPrimary;
  readonly to: number;
  readonly beganMs: number;
  /** The partition version on which the hand-over was proposed, or −1 while the target is still catching up. */
  version: number;
  proposedMs: number;
  sentMs: number;
}

export class HandOvers {
  /** The number of hand-overs that this node has completed. */
  done = 0;
  readonly #context: NodeContext;
  readonly #inSync: Pick<InSyncKeeper, 'isProposing'>;
  readonly #durability: Pick<Durability, 'isStoring'>;
  readonly #replicator: Pick<Replicator, 'sendCommitPoint' | 'closeBatches'>;
  readonly #active: Map<number, HandOver> = new Map();

  constructor(
    context: NodeContext,
    inSync: Pick<InSyncKeeper, 'isProposing'>,
    durability: Pick<Durability, 'isStoring'>,
    replicator: Pick<Replicator, 'sendCommitPoint' | 'closeBatches'>,
  ) {
    this.#replicator = replicator;
    this.#durability = durability;
    this.#context = context;
    this.#inSync = inSync;
  }

  get size(): number {
    return this.#active.size;
  }

  /**
   * Starts handing the partition over to the member in slot `to`. Returns null if the hand-over has started, or the
   * reason why it cannot start now.
   */
  begin(id: number, to: number): string | null {
    const partition = this.#context.primaries[id] ?? null;
    if (partition === null) return 'this node is not the primary of the partition';
    if (this.#active.has(id)) return 'a hand-over of the partition is already in progress';
    // An epoch whose operation numbers are used up accepts no writes, and only a hand-over ends it.
    if (!partition.serving || partition.closedFor !== null) return partition.blockingReason();
    if (this.#inSync.isProposing(id)) return 'the in-sync set of the partition is currently changing';
    const isSelf = to === this.#context.members.self;
    const follower = partition.primary.follower(to);
    if (!isSelf && (follower === null || !follower.inSync || follower.state !== FollowerState.following)) {
      return `the member in slot ${to} is not in sync`;
    }
    partition.closedFor = REASON;
    const { nowMs } = this.#context;
    this.#context.handOverBeganMs.set(id, nowMs);
    this.#active.set(id, { partition, to, beganMs: nowMs, version: -1, proposedMs: 0, sentMs: 0 });
    this.#advance(id);
    return null;
  }

  /** Advances all hand-overs in progress. Call it on every tick and after acknowledgements arrive. */
  tick(): void {
    for (const id of [...this.#active.keys()]) this.#advance(id);
  }

  #advance(id: number): void {
    const handOver = this.#active.get(id) as HandOver;
    const entry = this.#context.clusterMap?.partitions[id] as MapPartition;
    if (handOver.partition.ended) this.#onEpochEnded(id, handOver);
    else if (handOver.version < 0) this.#drain(id, handOver, entry);
    else if (entry.version !== handOver.version) this.#cancel(id, handOver);
    else this.#resendOrWithdraw(id, handOver);
  }

  /** Proposes the hand-over once the target has the entire log, or cancels it after DRAIN_MS. */
  #drain(id: number, handOver: HandOver, entry: MapPartition): void {
    const { partition, to } = handOver;
    if (this.#context.nowMs - handOver.beganMs < STORING_MS && this.#durability.isStoring(id)) return;
    const follower = partition.primary.follower(to);
    const { next } = partition.log;
    const hasCaughtUp = to === this.#context.members.self || (follower !== null && follower.match === next);
    if (hasCaughtUp && partition.applied === next) {
      // The next primary may never commit the first entry of its epoch. Followers that know the commit point can
      // persist the last writes anyway (S30).
      this.#replicator.sendCommitPoint(partition);
      this.#replicator.closeBatches();
      handOver.version = entry.version;
      handOver.proposedMs = this.#context.nowMs;
      return this.#propose(id, handOver);
    }
    if (this.#context.nowMs - handOver.beganMs > DRAIN_MS + 2 * this.#context.members.roundTripMs(to))
      this.#cancel(id, handOver);
  }

  #propose(id: number, handOver: HandOver): void {
    handOver.sentMs = this.#context.nowMs;
    const { self: by } = this.#context.members;
    const { epoch } = handOver.partition;
    this.#context.control.propose({
      kind: 'hand-over',
      partition: id,
      version: handOver.version,
      epoch,
      by,
      to: handOver.to,
    });
  }

  #resendOrWithdraw(id: number, handOver: HandOver): void {
    const { nowMs } = this.#context;
    if (nowMs - handOver.sentMs < RESEND_MS) return;
    if (nowMs - handOver.proposedMs < WITHDRAW_AFTER_MS) return this.#propose(id, handOver);
    handOver.sentMs = nowMs;
    this.#context.control.propose({ kind: 'touch', partition: id, version: handOver.version });
  }

  #onEpochEnded(id: number, { version }: HandOver): void {
    this.#active.delete(id);
    if (version >= 0) this.done += 1;
  }

  /** Cancels the hand-over and resumes serving the partition on this node. */
  #cancel(id: number, { partition }: HandOver): void {
    this.#active.delete(id);
    partition.closedFor = null;
    this.#context.ports.turn.wake();
  }
}
