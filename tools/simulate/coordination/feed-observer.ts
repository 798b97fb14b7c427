/** Checks the memory of feeds and polls on the nodes, and records the events that entitle a watch to reset (C9, C10). */

import type { Node } from '../../../src/node/node.ts';
import { onNewState } from '../../../src/testing/observers/newest-state.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import { type Ledger, revisionOf } from './ledger.ts';

const CHECK_MS = 1000;

export class FeedObserver extends RunPart {
  /** By partition: the revision up to which some replica may lack batches, after an eviction or a snapshot. */
  readonly evictedUpTo: bigint[];
  /** By partition: the revision at which a feed was last dropped. */
  readonly droppedAt: bigint[];
  readonly #ledger: Ledger;
  readonly #watches: number;
  readonly #bytesMax: number | null;

  /** At most `watches` are open at a time. `bytesMax` replaces the nodes' limit for feed buffers, unless it is null. */
  constructor(load: Workload, ledger: Ledger, watches: number, bytesMax: number | null) {
    super(load);
    this.#ledger = ledger;
    this.#watches = watches;
    this.#bytesMax = bytesMax;
    this.evictedUpTo = ledger.partitions.map(() => 0n);
    this.droppedAt = ledger.partitions.map(() => 0n);
    this.#checkMemory();
  }

  /** Call it after `Ledger.started`, so that the ledger has an entry before this class looks at it. */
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
      // A broken connection retains its polls until the node notices that.
      const { size } = node.dataPlane.polls;
      if (size > this.#watches * node.connections.size)
        world.fail('C12: poll memory', `${host} holds ${size} polls for ${this.#watches} watches`);
    }
  }

  /** Describes a node that still holds a poll, or returns null. */
  get remainingPolls(): string | null {
    const seat = this.cluster.seats.find(({ node }) => node !== null && node.dataPlane.polls.size > 0);
    return seat === undefined ? null : `${seat.host} still holds ${seat.node?.dataPlane.polls.size} polls`;
  }

  /** Describes a node that still has a feed or counts memory for one, or returns null. */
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
  // Reading a state applies its deferred entries (R27), which may evict from any feed, so all are read before counting.
  const tables = context.replicas.flatMap((replica) => replica?.state.feeds ?? []);
  let bytes = 0;
  for (const feeds of tables) for (let id = 0; id < feeds.capacity; id += 1) bytes += feeds.at(id)?.bytes ?? 0;
  return bytes;
}
