/**
 * Checks the memory that nodes use for watches: the buffers of recent changes (feeds) and the pending long polls. It
 * also records when a node discards buffered changes, because only then may a watch be told that it has fallen too far
 * behind and must start over (C9, C10).
 */

import type { Node } from '../../../src/node/node.ts';
import { onNewState } from '../../../src/testing/observers/newest-state.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import { type Ledger, revisionOf } from './ledger.ts';

const CHECK_MS = 1000;

export class FeedObserver extends RunPart {
  /** For each partition, the newest revision that a node may have discarded from its buffer of changes for watches. */
  readonly evictedUpTo: bigint[];
  /** For each partition, the revision at which a node last deleted an entire buffer of recent changes for watches. */
  readonly droppedAt: bigint[];
  readonly #ledger: Ledger;
  readonly #watches: number;
  readonly #bytesMax: number | null;

  /**
   * `watches` is the maximum number of watches that are open at the same time. `bytesMax`, unless null, overrides each
   * node's memory limit for the changes that it buffers for watches.
   */
  constructor(load: Workload, ledger: Ledger, watches: number, bytesMax: number | null) {
    super(load);
    this.#ledger = ledger;
    this.#watches = watches;
    this.#bytesMax = bytesMax;
    this.evictedUpTo = ledger.partitions.map(() => 0n);
    this.droppedAt = ledger.partitions.map(() => 0n);
    this.#checkMemory();
  }

  /**
   * Starts observing a node's buffers for watches. Call `Ledger.started` for the node first: the ledger is the
   * simulator's record of committed states, and this observer reads each log entry's revision from it.
   */
  started(node: Node): void {
    const { feedBudget } = node.context;
    feedBudget.bytesMax = this.#bytesMax ?? feedBudget.bytesMax;
    let isOverBudget = false;
    const onResized = feedBudget.onResized.bind(feedBudget);
    feedBudget.onResized = (feed, previousBytes): void => {
      isOverBudget ||= feedBudget.bytes + feed.bytes - previousBytes > feedBudget.bytesMax;
      onResized(feed, previousBytes);
    };
    onNewState(node, (state, partition) => {
      const restoredAt = state.restoredAt.bind(state);
      state.restoredAt = (epoch, operation, timeMs): void => {
        restoredAt(epoch, operation, timeMs);
        this.#onEvicted(partition, revisionOf(epoch, operation));
      };
      const apply = state.apply.bind(state);
      state.apply = (log, position): void => {
        const { size } = state.feeds;
        apply(log, position);
        if (state.feeds.size < size) this.#onDropped(partition, revisionOf(state.appliedEpoch, state.appliedOperation));
        if (!isOverBudget) return;
        isOverBudget = false;
        this.counters.count('feedEvictions');
        for (const { id, revision } of this.#ledger.partitions) this.#onEvicted(id, revision);
      };
    });
  }

  #onEvicted(partition: number, revision: bigint): void {
    if (revision > (this.evictedUpTo[partition] as bigint)) this.evictedUpTo[partition] = revision;
  }

  #onDropped(partition: number, revision: bigint): void {
    if (revision <= (this.droppedAt[partition] as bigint)) return;
    this.droppedAt[partition] = revision;
    this.counters.count('feedsDropped');
  }

  #checkMemory(): void {
    const { world, seats } = this.cluster;
    world.schedule(null, CHECK_MS, () => this.#checkMemory());
    for (const { host, node } of seats) {
      if (node === null) continue;
      const buffered = bufferedBytesOf(node);
      const { bytes, bytesMax } = node.context.feedBudget;
      if (buffered !== bytes || bytes > bytesMax)
        world.fail(
          'C9: feed memory',
          `${host} buffers ${buffered} bytes and counts ${bytes}; its limit is ${bytesMax}`,
        );
      // A node retains the watch requests of a broken connection until it notices that the connection is gone.
      const { size } = node.dataPlane.polls;
      if (size > this.#watches * node.connections.size)
        world.fail('C12: poll memory', `${host} holds ${size} polls for ${this.#watches} watches`);
    }
  }

  /** Describes a node that still has a pending watch request, or returns null if there is none. */
  get remainingPolls(): string | null {
    const seat = this.cluster.seats.find(({ node }) => node !== null && node.dataPlane.polls.size > 0);
    return seat === undefined ? null : `${seat.host} still holds ${seat.node?.dataPlane.polls.size} polls`;
  }

  /**
   * Describes a node that still buffers changes for watches or accounts memory for them. Null if there is no such node.
   */
  get remainingFeeds(): string | null {
    const seat = this.cluster.seats.find(
      ({ node }) =>
        node !== null &&
        (node.context.feedBudget.bytes > 0 ||
          node.context.replicas.some((replica) => replica && replica.state.feeds.bytes > 0)),
    );
    return seat === undefined ? null : `${seat.host} still has feeds`;
  }
}

function bufferedBytesOf({ context }: Node): number {
  // Reading a replica's `state` makes it apply its pending log entries (R27), which can shrink its buffers of changes
  // for watches. So read the state of every replica before adding up the buffer sizes.
  const tables = context.replicas.flatMap((replica) => replica?.state.feeds ?? []);
  let bytes = 0;
  for (const feeds of tables) for (let id = 0; id < feeds.capacity; id += 1) bytes += feeds.at(id)?.bytes ?? 0;
  return bytes;
}
