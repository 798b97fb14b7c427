/**
 * Checks that a reachable replica catches up while the load continues (H7). Clients write at a fixed rate that uses a
 * small part of a link, and a backup pauses or restarts. It must soon be in sync again, and no write may fail.
 */
import { BLOCK_BYTES_MAX } from '../../../src/base/arena.ts';
import { isNeeded } from '../../../src/cluster/aside.ts';
import type { MapPartition } from '../../../src/cluster/cluster-map.ts';
import { FRAGMENT_BYTES, INLINE_VALUE_BYTES_MAX } from '../../../src/protocol/limits.ts';
import type { SideClient } from '../combined/side-client.ts';
import type { Workload } from '../scenario/workload.ts';
import { type Draws, times } from './draws.ts';
import { LoadPhase, textOf, WIDE_LINK } from './load-phase.ts';

const RULE = 'H7: catch-up';
const SMALL_BYTES = 100;
const VALUE_BYTES = [
  ...times(6, [INLINE_VALUE_BYTES_MAX + 1]),
  SMALL_BYTES,
  BLOCK_BYTES_MAX + 1,
  INLINE_VALUE_BYTES_MAX,
  2 * FRAGMENT_BYTES + 1,
  40 * FRAGMENT_BYTES,
];
const WRITERS = 4;
const KEYS = 4;
/** The rate of the writes, and the largest share of a link that they may use. */
const WRITES_PER_ROUND_TRIP = 1.5;
const LINK_SHARE = 0.06;
/** The time between writes if even that share cannot reach one write per round trip. It keeps such seeds cheap. */
const RELAXED_INTERVAL_MS = 50;
const WARM_UP = { ms: 100, roundTrips: 8 };
/** The time within which the backup must be at most `LAG` behind its primary. */
const CAUGHT_UP = { ms: 10_000, roundTrips: 60 };
const LAG = { ms: 400, roundTrips: 3 };
/** The time within which the backup must rejoin. After earlier faults, it may have to wait for a minute (R18). */
const REJOINED_MS = 70_000;

/** Runs the check if the seed draws it. Call it when the faults have ended and the workload is idle. */
export async function mustCatchUp(load: Workload, draws: Draws): Promise<void> {
  if (draws.pick('catch-up', [true, false])) await new CatchUpPhase(load, draws, RULE).run();
}

class CatchUpPhase extends LoadPhase {
  readonly #writes: Promise<unknown>[] = [];
  #isWriting = true;

  protected async check(): Promise<void> {
    const backup = this.replicas.slice(1).at(-1);
    if (backup === undefined) return;
    const writers = Array.from({ length: WRITERS }, () => this.addClient());
    this.#startWrites(writers);
    await this.world.run(this.#msOf(WARM_UP));
    await this.interrupt(backup, this.draws.pick('catch-up-after', ['pause', 'pause', 'restart']));
    await this.#mustRejoin();
    this.#isWriting = false;
    await this.mustFinish('the load', Promise.all(this.#writes));
    const side = writers[0] as SideClient;
    const keys = Array.from({ length: KEYS * WRITERS }, (_, index) => this.#keyOf(side, index));
    await this.mustFinish('deleting the keys', side.client.deleteMany(keys));
  }

  #msOf({ ms, roundTrips }: typeof LAG): number {
    return ms + roundTrips * this.cluster.roundTripMs;
  }

  #keyOf(side: SideClient, index: number): string {
    return side.keyIn(this.partition, `steady${index % (KEYS * WRITERS)}`);
  }

  #startWrites(writers: readonly SideClient[]): void {
    const bytes = this.draws.pick('catch-up-bytes', VALUE_BYTES);
    const isMixed = this.draws.pick('catch-up-mixed', [false, true]);
    const intervalMs = this.#intervalMs(bytes);
    const write = (index: number): void => {
      if (!this.#isWriting) return;
      const side = writers[index % WRITERS] as SideClient;
      this.#put(side, index, bytes);
      if (isMixed) this.#put(side, index + 2 * WRITERS, SMALL_BYTES);
      this.world.schedule(null, intervalMs, () => write(index + 1));
    };
    write(0);
  }

  #intervalMs(bytes: number): number {
    const { roundTripMs } = this.cluster;
    const bytesPerMs = Math.min(WIDE_LINK.bytesPerMs, WIDE_LINK.roomBytes / roundTripMs);
    const shortestMs = Math.max(bytes, FRAGMENT_BYTES) / (LINK_SHARE * bytesPerMs);
    return Math.max(shortestMs, shortestMs < roundTripMs ? roundTripMs / WRITES_PER_ROUND_TRIP : RELAXED_INTERVAL_MS);
  }

  #put(side: SideClient, index: number, bytes: number): void {
    const write = side.client.put(this.#keyOf(side, index), textOf(index, bytes));
    this.#writes.push(write.catch((error: unknown) => this.onError(`a write of ${bytes} bytes`, error)));
  }

  /**
   * Returns the replicas that must catch up. A partition with all its replicas need not move to a node that lacks memory
   * for an acceptable reason (H6).
   */
  #awaited({ target, isr }: MapPartition): readonly number[] {
    if (isr.length < this.map.settings.replicas || !this.load.memory.mayLackMemory) return target;
    const full = this.cluster.seats.filter(({ node }) =>
      node?.dataPlane.catchUp.receiver.partitionsWithoutMemory.has(this.partition),
    );
    return target.filter((slot) => isr.includes(slot) || !full.some((seat) => this.slotOf(seat) === slot));
  }

  /**
   * Checks every assigned replica, because one that is set aside follows from outside the in-sync set. No write waits
   * for such a replica unless the partition needs it (H29), so it has until the second limit if it is gaining.
   */
  async #mustRejoin(): Promise<void> {
    const entry = (): MapPartition => this.map.partitions[this.partition] as MapPartition;
    const nameOf = (slot: number): string =>
      `the replica of partition ${this.partition} on ${this.map.members[slot]?.address}`;
    const matchOf = (slot: number): number => this.primary?.primary.follower(slot)?.match ?? 0;
    const backlogOf = (slot: number): number => (this.primary?.primary.commit ?? 0) - matchOf(slot);
    const firstBacklogs = new Map<number, number>();
    const isGainingUnpaced = (slot: number): boolean =>
      !isNeeded(this.map, entry(), slot) &&
      matchOf(slot) > 0 &&
      backlogOf(slot) < firstBacklogs.getOrInsert(slot, backlogOf(slot));
    let earlierCommit = Number.POSITIVE_INFINITY;
    const lag = (hasMoreTime: (slot: number) => boolean): string | null => {
      const { primary } = this.primary ?? {};
      if (primary === undefined) return `partition ${this.partition} has no primary`;
      const late = this.#awaited(entry()).find(
        (slot) => slot !== entry().primary && matchOf(slot) < earlierCommit && !hasMoreTime(slot),
      );
      earlierCommit = primary.commit;
      return late === undefined ? null : `${nameOf(late)} lacks ${backlogOf(late)} committed entries`;
    };
    await this.runUntil(RULE, this.#msOf(CAUGHT_UP), () => lag(isGainingUnpaced), this.#msOf(LAG));
    if (entry().target.some(isGainingUnpaced))
      await this.runUntil(RULE, REJOINED_MS, () => lag(() => false), this.#msOf(LAG));
    await this.runUntil(RULE, REJOINED_MS, () => {
      const { isr } = entry();
      const missing = this.#awaited(entry()).find(
        (slot) => !isr.includes(slot) && this.map.members[slot]?.aside === undefined,
      );
      return missing === undefined ? null : `${nameOf(missing)} has not rejoined the in-sync set`;
    });
  }
}
