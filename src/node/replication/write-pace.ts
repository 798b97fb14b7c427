/**
 * Paces a partition's key writes while a follower catches up from a snapshot, so that the log and the old values that
 * the primary retains for it fit into their reserves (H7). The log may grow as the snapshot progresses, and must shrink
 * as the follower replays it.
 */
import { type Follower, FollowerState } from '../../replication/follower.ts';
import type { StateSnapshot } from '../../state/snapshot/state-snapshot.ts';
import type { NodeContext } from '../context.ts';
import type { MemoryLimits } from '../memory-limits.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';

/** The most log that is retained after a snapshot, even on a large node, because it may be discarded in one step. */
const LOG_BYTES_MAX: number = 128 * 1024 * 1024;
/** The share of the log's reserve that key writes may fill at each stage. The last quarter is left for locks. */
const SHARE = { started: 3 / 8, sent: 3 / 4, replayed: 1 / 8 } as const;
/** Writes do not wait for a follower that has made no progress for this long. */
export const STALLED_MS = 2000;

/** Returns how much log a primary retains after a snapshot. It is a power of two, like the size of the log's buffer. */
export function logReserveOf({ buffers }: MemoryLimits): number {
  return 2 ** Math.floor(Math.log2(Math.min(buffers, LOG_BYTES_MAX)));
}

export class WritePace {
  readonly follower: Follower;
  readonly partition: PartitionPrimary;
  readonly reserveBytes: number;
  readonly #context: NodeContext;
  readonly #snapshot: StateSnapshot;
  /** The log positions that the follower replays: the entries that were appended during the transfer. */
  readonly #from: number;
  #until: number;
  #replayed = 0;
  #progressAtMs: number;
  /** The number of transfers that divide the node's reserve. */
  #sharers = 1;

  constructor(context: NodeContext, partition: PartitionPrimary, follower: Follower, snapshot: StateSnapshot) {
    this.#context = context;
    this.partition = partition;
    this.follower = follower;
    this.#snapshot = snapshot;
    this.reserveBytes = logReserveOf(context.memory.limits);
    this.#from = follower.snapshotAt;
    this.#until = partition.log.next;
    this.#progressAtMs = context.nowMs;
  }

  /** True if key writes must wait for the follower. No write waits for a member that is set aside and not needed. */
  get isExceeded(): boolean {
    const { memory, members, nowMs } = this.#context;
    if (nowMs - this.#progressAtMs >= STALLED_MS) return false;
    if (!members.isNeededIn(this.partition.id, this.follower.member)) return false;
    if (this.#snapshot.hasOldValues && !memory.hasMemoryForCopy(memory.limits.copyReserve / 4)) return true;
    const grown = (SHARE.sent - SHARE.started) * this.#snapshot.progress;
    const shrunk = (SHARE.sent - SHARE.replayed) * this.#replayed;
    const nodeBytes = Math.min(memory.limits.buffers, memory.bufferBytesMax);
    const bytes = Math.min(this.reserveBytes, nodeBytes / this.#sharers);
    return this.partition.log.occupiedBytes > bytes * (SHARE.started + grown - shrunk);
  }

  /** Records that the transfer of the snapshot has advanced. */
  onProgress(): void {
    this.#progressAtMs = this.#context.nowMs;
    this.#until = this.partition.log.next;
  }

  /** Follows the replay of the log. Returns false once the follower has finished it or the attempt has failed. */
  update(sharers: number): boolean {
    const { follower, partition } = this;
    if (partition.ended || partition.primary.follower(follower.member) !== follower) return false;
    this.#sharers = sharers;
    partition.log.isInReserve = true;
    if (follower.state === FollowerState.needsSnapshot) return follower.snapshotAt === this.#from;
    if (follower.match >= this.#until || partition.log.first >= this.#until) return false;
    const replayed = (follower.match - this.#from) / (this.#until - this.#from);
    if (replayed <= this.#replayed) return true;
    this.#replayed = replayed;
    this.#progressAtMs = this.#context.nowMs;
    return true;
  }
}
