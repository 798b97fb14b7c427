/** Reports a node's memory state to operators through `keyval status`, `/readyz` and log warnings. */

import { counted } from '../../base/counted.ts';
import { hasTooFewInSync } from '../../cluster/electorate.ts';
import { isStandIn } from '../../cluster/stand-ins.ts';
import { codes } from '../../errors.ts';
import { ARENA_ADVICE, ARENA_NAME, fullReplicaText, fullText } from '../../protocol/error-texts.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import type { MemoryState } from '../../protocol/node-facts.ts';
import type { RequestStats } from '../connection/request-stats.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { fullFollowerOf } from '../replication/followers.ts';
import type { SnapshotReceiver } from '../replication/snapshot-receiver.ts';

/** The interval at which a persistent condition is logged again. */
const REPEAT_MS = 60_000;
/**
 * The warning is cleared below this fraction of its threshold, so that usage near the threshold does not flood the log.
 */
const CLEARED_SHARE = 0.95;

export class MemoryReport {
  readonly #context: NodeContext;
  readonly #receiver: SnapshotReceiver;
  readonly #stats: RequestStats;
  #hasWarned = false;
  #isWithholding = false;
  #loggedRejected = 0;
  #rejectedLoggedAtMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext, receiver: SnapshotReceiver, stats: RequestStats) {
    this.#context = context;
    this.#receiver = receiver;
    this.#stats = stats;
  }

  get state(): MemoryState {
    if (this.#isFull) return 'full';
    return this.#isHigh(1) ? 'high' : 'ok';
  }

  /** Returns whether the memory or the arena that eviction cannot free has reached `share` of its warning threshold. */
  #isHigh(share: number): boolean {
    const { chargedBytes, pinnedBytes, limits, unevictableArenaBytes, arenaLimits } = this.#context.memory;
    return (
      (pinnedBytes ?? chargedBytes) >= limits.warning * share || unevictableArenaBytes >= arenaLimits.warning * share
    );
  }

  /** True if the node has reached its limit, and eviction is off or cannot free enough memory for a write. */
  get #isFull(): boolean {
    const { full, pinnedBytes, capacityBytes } = this.#context.memory;
    return full && (pinnedBytes === null || capacityBytes < INLINE_VALUE_BYTES_MAX);
  }

  /** The number of requests that this node has rejected with KV_OUT_OF_MEMORY. */
  get rejectedRequests(): number {
    return this.#stats.errors[codes.KV_OUT_OF_MEMORY.wire] as number;
  }

  /** Returns why a partition rejects writes for lack of memory, or null if it accepts them. */
  writeObstacle(partition: PartitionPrimary): string | null {
    const { memory, members } = this.#context;
    const freeBytes = Math.min(
      memory.limits.writes - memory.chargedBytes,
      memory.arenaLimits.writes - memory.arenaBytes,
    );
    const isFull = this.#isFull && freeBytes < INLINE_VALUE_BYTES_MAX;
    const follower = fullFollowerOf(partition, members);
    const isEvicting = follower !== null && Number.isFinite(follower.capacityBytes) && follower.capacityBytes > 0;
    if (!isFull && (follower === null || isEvicting)) return null;
    const who = isFull ? 'this node' : `replica ${follower?.name}`;
    return fullReplicaText(partition.id, who, memory.causeOfRejection(isFull ? null : follower));
  }

  /**
   * Returns the number of assigned partitions that do not fit in this node's memory. A stand-in counts only with
   * `withStandIns`, and only while its partition has too few replicas in sync (H33).
   */
  countWithoutMemory(withStandIns: boolean): number {
    const { clusterMap, members } = this.#context;
    return [...this.#receiver.partitionsWithoutMemory].filter((id) => {
      const entry = clusterMap?.partitions[id];
      if (!clusterMap || !entry || !isStandIn(clusterMap, entry, members.self)) return true;
      return withStandIns && hasTooFewInSync(clusterMap, entry);
    }).length;
  }

  /**
   * Returns the memory-related reasons why this node is not receiving partitions that are assigned to it. Stand-ins are
   * not among them, because the failure of another node must not take this one out of a load balancer.
   */
  copyObstacles(): string[] {
    const count = this.countWithoutMemory(false);
    const remedy = this.#context.clusterMap?.members.some((member) => member?.health === 'down')
      ? 'restart the nodes that are down, or add a node'
      : 'unless the cluster moves them elsewhere, raise --max-memory, add a node or delete keys';
    const problem = this.#receiver.isLimitedByArena
      ? `this node, which ${fullText('arena')}`
      : `this node's memory; ${remedy}`;
    return count === 0 ? [] : [`${counted(count, 'partition does', 'partitions do')} not fit into ${problem}`];
  }

  /** Logs changes in the memory state. Call it on every tick. */
  tick(): void {
    this.#logLevel();
    this.#logWithholding();
    this.#logRejections();
  }

  #logLevel(): void {
    const { memory, log, settings } = this.#context;
    const isHigh = this.#isHigh(this.#hasWarned ? CLEARED_SHARE : 1);
    if (isHigh === this.#hasWarned) return;
    this.#hasWarned = isHigh;
    const fields = { usedBytes: memory.chargedBytes, maxBytes: settings.memoryBytesMax };
    if (isHigh && memory.isLimitedByArena) {
      const text = `memory is nearly full: the node rejects writes at ${ARENA_NAME}${ARENA_ADVICE}`;
      log.write('warn', text, { usedBytes: memory.arenaBytes, maxBytes: memory.arenaLimits.writes });
    } else if (isHigh) log.write('warn', 'memory is nearly full: writes are rejected at --max-memory', fields);
    else log.write('info', 'memory is no longer nearly full', fields);
  }

  /** A cache only gets smaller when memory is withheld, but a node without eviction may reject writes below its limit. */
  #logWithholding(): void {
    const { memory, log } = this.#context;
    const { withheldBytes, usedBytes } = memory;
    const wasWithholding = this.#isWithholding;
    this.#isWithholding = withheldBytes > 0 && (wasWithholding || memory.pinnedBytes === null);
    if (!this.#isWithholding || wasWithholding) return;
    const text = 'the process has almost used up the memory of its machine: writes are rejected below --max-memory';
    log.write('warn', text, { withheldBytes, usedBytes });
  }

  #logRejections(): void {
    const { memory, log, settings, nowMs, peers } = this.#context;
    const count = this.rejectedRequests - this.#loggedRejected;
    if (count === 0 || nowMs - this.#rejectedLoggedAtMs < REPEAT_MS) return;
    this.#loggedRejected += count;
    this.#rejectedLoggedAtMs = nowMs;
    const cause = memory.causeOfRejection(peers.find(({ memoryFull, healthy }) => memoryFull && healthy));
    const remedy = cause === 'memory' ? 'delete keys or raise --max-memory' : `a node ${fullText(cause)}`;
    log.write('warn', `requests were rejected for lack of memory: ${remedy}`, {
      code: 'KV_OUT_OF_MEMORY',
      count,
      usedBytes: memory.usedBytes,
      maxBytes: settings.memoryBytesMax,
      fullPeers: peers.filter(({ memoryFull, healthy }) => memoryFull && healthy).map(({ name }) => name),
    });
  }
}
