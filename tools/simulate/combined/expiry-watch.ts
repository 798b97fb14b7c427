/**
 * Checks key expiry in the simulator by writing keys with long TTLs to every partition and tracking them at the
 * primaries. No key may expire before its TTL has elapsed on the fastest clock. A key that expired while the cluster
 * was down must not reappear when its partition is loaded from the durable store.
 */

import { compareRevisions, type Revision } from '../../../src/base/revision.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import { spread } from '../../../src/testing/cluster/swarm.ts';
import { DRIFT_PPM } from '../scenario/recorder.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import type { SideClient } from './side-client.ts';

const WRITE_EVERY_MS = 800;
const POLL_MS = 100;
const DRIFT: number = DRIFT_PPM / 1e6;
/** The tolerance for rounding, because the timestamps of log entries are whole milliseconds. */
const ROUNDING_MS = 5;
/**
 * How late a key may expire after its partition is loaded from the durable store. The clock that a partition uses for
 * TTLs may stand still during the load.
 */
const LOAD_SLACK_MS = 2000;
/** A key is tracked for this long after its expiry, in case a load from the store makes it reappear. */
const TRACKED_MS = 120_000;

/** A key whose expiry is being checked, with the revision at which it was written. */
interface TrackedKey extends Revision {
  readonly name: string;
  readonly key: Uint8Array;
  readonly ttlMs: number;
  readonly sentMs: number;
  /** The key's expected expiry time. If successive primaries expect different times, this is the latest of them. */
  dueMs: number;
}

export class ExpiryWatch extends RunPart {
  readonly #side: SideClient;
  readonly #partitions: { keys: TrackedKey[]; epoch: number; firstEpoch: number }[];
  #isWriting = true;

  constructor(load: Workload, side: SideClient) {
    super(load);
    this.#side = side;
    this.#partitions = Array.from({ length: this.cluster.settings.partitions }, () => ({
      keys: [],
      epoch: 0,
      firstEpoch: 0,
    }));
  }

  start(): void {
    let round = 0;
    this.#side.repeat('ttl', async () => {
      round += 1;
      for (const partition of this.#partitions.keys()) void this.#write(partition, round);
      await this.#side.sleep(WRITE_EVERY_MS);
      return this.#isWriting;
    });
    this.#poll();
  }

  stopWriting(): void {
    this.#isWriting = false;
  }

  async #write(partition: number, round: number): Promise<void> {
    const side = this.#side;
    const { world } = this;
    const name = side.keyIn(partition, `ttl${round}`);
    const ttlMs = Math.round(spread(side.random, 2000, 16_000));
    const sentMs = world.nowMs;
    const revision = await side.attempt('ttl', side.client.put(name, '1', { ttlMs }));
    if (typeof revision !== 'bigint') return;
    const key = new TextEncoder().encode(name);
    const [epoch, operation] = [Number(revision >> 32n), Number(BigInt.asUintN(32, revision))];
    const tracked = { name, key, ttlMs, sentMs, epoch, operation, dueMs: world.nowMs + ttlMs };
    this.#partitions[partition]?.keys.push(tracked);
  }

  #poll(): void {
    const { seats, world } = this.cluster;
    world.schedule(null, POLL_MS, () => this.#poll());
    for (const { node, process } of seats) {
      if (node === null || process?.state !== 'running') continue;
      for (const primary of node.context.primaries) {
        if (primary?.serving && primary.state.appliedEpoch === primary.epoch)
          this.#check(
            primary,
            node.dataPlane.partitions.entry(primary.id).firstEpoch,
            node.clusterMap?.settings.countsDowntime === true,
          );
      }
    }
  }

  #check(primary: PartitionPrimary, firstEpoch: number, countsDowntime: boolean): void {
    const { world, wallClockSpreadMs } = this.cluster;
    const { names, counters } = this.load;
    const partition = this.#partitions[primary.id];
    if (partition === undefined || primary.epoch < partition.epoch) return;
    const isJustLoaded = firstEpoch > partition.firstEpoch;
    partition.epoch = primary.epoch;
    partition.firstEpoch = firstEpoch;
    partition.keys = partition.keys.filter(({ dueMs }) => world.nowMs < dueMs + TRACKED_MS);
    const { keys, appliedEpoch, appliedOperation } = primary.state;
    const applied = { epoch: appliedEpoch, operation: appliedOperation };
    for (const tracked of partition.keys) {
      const { name, key, ttlMs, sentMs, epoch, dueMs } = tracked;
      // Skip a key whose write this primary has not applied. A deposed primary may not know that the write committed.
      if (compareRevisions(tracked, applied) > 0 || (!isJustLoaded && world.nowMs > dueMs + ttlMs)) continue;
      const slot = keys.find(key, 0, key.length);
      const leftMs = slot < 0 ? 0 : keys.deadlineMs(slot) - primary.logTimeMs();
      const ageMs = Math.round(world.nowMs - sentMs);
      // A restarted partition uses wall clocks to deduct its downtime from TTLs, so allow for skew between machines.
      const skewMs = epoch < firstEpoch ? wallClockSpreadMs : 0;
      if (leftMs <= 0 && (ageMs + skewMs) * (1 + DRIFT) + ROUNDING_MS < ttlMs && names.isCurrent(name))
        world.fail('early expiry', `'${name}' has a TTL of ${ttlMs} ms and is gone ${ageMs} ms after it was sent`);
      if (
        isJustLoaded &&
        countsDowntime &&
        epoch < firstEpoch &&
        world.nowMs > dueMs + ageMs * DRIFT + skewMs + LOAD_SLACK_MS
      ) {
        counters.count('expiredOverLoads');
        if (leftMs > 0)
          world.fail(
            'expired key came back',
            `'${name}' has a TTL of ${ttlMs} ms and is loaded ${ageMs} ms after it was sent`,
          );
      }
      if (leftMs > 0) tracked.dueMs = Math.max(dueMs, world.nowMs + leftMs);
    }
  }
}
