/**
 * Simulated faults that affect several nodes in sequence: a graceful stop of all nodes, a restore of all disks from
 * snapshots, and two consecutive failovers.
 */

import { largestOf } from '../../../src/base/arrays.ts';
import type { Prng } from '../../../src/base/prng.ts';
import type { Fault } from '../../../src/testing/cluster/faults.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { pick } from '../../../src/testing/cluster/swarm.ts';
import { newestMapOf } from '../../../src/testing/observers/newest-state.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';

export interface RestartEvents {
  /** Called when no node is running. */
  allDown(): void;
  /** Called immediately before all nodes are killed for a restore of their disks. */
  restoring(): void;
  /** Called when the disks of all nodes are copied. Returns the function to call once they have been restored. */
  copied(): () => void;
}

/**
 * When all nodes stop or start, each does so at a random moment within a time window. The length of the window is
 * chosen from these values.
 */
const GAPS_MS: readonly number[] = [0, 30, 100, 500, 3000];
const POLL_MS = 20;
/**
 * How long all nodes stay down when their disks are restored from a backup. The largest skew between the machines' wall
 * clocks is added to this time.
 */
const RESTORE_MS = 3000;

export class Restarts extends RunPart {
  /** The number of cluster shutdowns and disk restores that are in progress. */
  pending = 0;
  #waitingRestores = 0;
  readonly #events: RestartEvents;
  readonly #random: Prng = this.world.random('restarts');

  constructor(load: Workload, events: RestartEvents) {
    super(load);
    this.#events = events;
  }

  /** True if no shutdown or restore is in progress, and no restore is waiting for one to end. */
  get isIdle(): boolean {
    return this.pending + this.#waitingRestores === 0;
  }

  /** Sends SIGTERM to all nodes in random order, waits for them to exit, and starts them after the fault's downtime. */
  stopAll({ forMs, amount }: Fault): boolean {
    const { cluster } = this;
    if (this.pending > 0 || cluster.seats.every(({ node }) => node === null)) return false;
    const victim = amount === 1 && cluster.seats.length > 1 ? this.#replicasOf(0)[0] : undefined;
    if (victim !== undefined) cluster.crashNode(victim, false);
    const running = cluster.seats.map((seat) => ({ seat, node: seat.node })).filter(({ node }) => node !== null);
    const gapMs = pick(this.#random, GAPS_MS);
    for (const { seat, node } of running) {
      cluster.world.schedule(null, this.#random.float() * gapMs, () => {
        if (seat.node === node) cluster.stopNode(seat);
      });
    }
    this.pending += 1;
    this.#when(
      () => running.every(({ seat, node }) => seat.node !== node),
      () => {
        if (cluster.seats.every(({ node }) => node === null)) {
          this.counters.count('fullStops');
          this.#events.allDown();
        }
        this.#startAllAfter(forMs);
      },
    );
    return true;
  }

  /**
   * Takes a snapshot of every disk, and optionally of the shared database. The returned function kills all nodes,
   * restores the snapshots and starts the nodes, except those that were added after the snapshot. That function does
   * nothing if a member has been removed.
   */
  copyDisks({ amount }: Fault, isRemoving: () => boolean): (() => void) | null {
    const { cluster } = this;
    const { seats, database, settings } = cluster;
    const members = newestMapOf(cluster)?.members.filter((member) => member !== null) ?? [];
    if (members.length !== seats.length || isRemoving()) return null;
    const restores = seats.flatMap(({ disk, store }) => [disk.backUp(), store.backUp()]);
    if (amount === 1 && settings.store?.kind === 'shared') restores.push(database.backUp());
    const onRestored = this.#events.copied();
    const restore = (): void => {
      this.#waitingRestores -= 1;
      if (isRemoving() || seats.some(({ isRetired }) => isRetired)) return;
      cluster.world.trace.line('fault', 'all nodes are killed, and their disks are restored');
      this.#events.restoring();
      this.pending += 1;
      const added = cluster.seats.filter((seat) => !seats.includes(seat));
      for (const seat of cluster.seats) {
        if (seats.includes(seat)) cluster.crashNode(seat, true);
        else cluster.removeSeat(seat);
        seat.lastMap = null;
      }
      for (const putBack of restores) putBack();
      for (const { store } of seats) for (const seat of added) store.local.recordDiscarded(seat.store.local);
      this.counters.count('disksRestored');
      onRestored();
      cluster.holdStarts(RESTORE_MS + cluster.wallClockSpreadMs);
      this.#startAllAfter(0);
    };
    return () => {
      this.#waitingRestores += 1;
      this.#when(() => this.pending === 0, restore);
    };
  }

  /**
   * Causes two failovers in a row. First the primary is isolated or loses power, so the next primary lacks the last log
   * entries, and other replicas must discard them. Soon afterwards that next primary is stopped too, so that one of
   * those replicas takes over. All nodes restart automatically.
   */
  failOverTwice({ forMs, amount }: Fault): boolean {
    const { cluster } = this;
    const { network, world } = cluster;
    const partition = this.#mostDriftedPartition();
    const [primary, successor] = this.#replicasOf(partition);
    if (primary === undefined || successor === undefined || this.pending > 0) return false;
    const others = amount === 1 ? [successor] : cluster.seats.filter((seat) => seat !== primary);
    for (const { host } of others) network.cut(primary.host, host);
    if (amount === 1) world.schedule(null, 100 + this.#random.below(300), () => cluster.crashNode(primary, true));
    const untilMs = world.nowMs + forMs;
    const hasTakenOver = (): boolean =>
      successor.node?.context.primaries[partition]?.writable === true || world.nowMs > untilMs;
    this.#when(hasTakenOver, () => {
      for (const { host } of others) {
        network.reset(host, primary.host);
        network.heal(primary.host, host);
      }
      world.schedule(null, 500 + this.#random.below(1000), () => {
        const { node } = successor;
        cluster.stopNode(successor);
        world.schedule(null, forMs * 0.1, () => cluster.startNode(primary));
        this.#when(
          () => node === null || successor.node !== node,
          () => world.schedule(null, forMs * 0.3, () => cluster.startNode(successor)),
        );
      });
    });
    return true;
  }

  /**
   * Returns the partition whose primary's clock runs fastest relative to the clock of the replica that would succeed
   * it.
   */
  #mostDriftedPartition(): number {
    const leads = Array.from({ length: this.cluster.settings.partitions }, (_, partition) => {
      const [primary, successor] = this.#replicasOf(partition);
      return primary && successor ? primary.machine.rate - successor.machine.rate : Number.NEGATIVE_INFINITY;
    });
    return leads.indexOf(largestOf(leads));
  }

  /** Returns the primary of a partition, followed by its other replicas in order of preference. */
  #replicasOf(partition: number): Seat[] {
    const clusterMap = newestMapOf(this.cluster);
    const entry = clusterMap?.partitions[partition];
    if (entry === undefined) return [];
    return [...new Set([entry.primary, ...entry.target])].flatMap((slot) =>
      this.cluster.seats.filter(({ address, node }) => node !== null && address === clusterMap?.members[slot]?.address),
    );
  }

  #startAllAfter(downMs: number): void {
    const { cluster } = this;
    const gapMs = pick(this.#random, GAPS_MS);
    for (const seat of cluster.seats) {
      cluster.world.schedule(null, downMs + this.#random.float() * gapMs, () => cluster.startNode(seat));
    }
    cluster.world.schedule(null, downMs + gapMs, () => {
      this.pending -= 1;
    });
  }

  #when(isReady: () => boolean, run: () => void): void {
    if (isReady()) run();
    else this.world.schedule(null, POLL_MS, () => this.#when(isReady, run));
  }
}
