/**
 * Maintains the use order of a node's replicas while the cluster or a quota has `eviction=lru`, and exchanges the two
 * hints that replace the replication of reads (C37, C38). A primary reports how long its oldest key has been idle
 * (IDLE), and a backup reports a key that only its stale reads keep in use (USED). Either hint may be lost.
 */

import { hashSlot, partitionOfSlot } from '../../base/hash-slot.ts';
import type { Policy } from '../../base/policies.ts';
import { PrefixMatcher } from '../../base/prefix-matcher.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { quotaOf } from '../../keyspace/prefix-usage.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { IDLE, USED } from '../../protocol/opcode.ts';
import { beginNamed } from '../../protocol/peer-codec.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Peer } from '../peers/peer.ts';
import { UseOrder, type UseScope } from './use-order.ts';

/** The number of keys that one event-loop turn examines or adds while use orders are being built. */
const BUILD_STEPS_PER_TURN = 8192;
/** A backup reports a key again after this share of the oldest key's idle time, within these bounds. */
const REPORT_SHARE = 1 / 4;
const REPORT_MS_MIN = 50;
const REPORT_MS_MAX = 60_000;
/** No hint is sent on a link that has more than this many unsent bytes. */
const QUEUED_BYTES_MAX: number = 1024 * 1024;

export class UseTracking {
  readonly #context: NodeContext;
  #isOn = false;
  #scope: UseScope | null = null;
  /** Identifies the keys that are tracked, so that other changes of the cluster map retain their order. */
  #scopeName = '';
  #isBuilding = false;
  /** The partitions whose followers are due an IDLE frame. */
  readonly #unreported: Set<PartitionPrimary> = new Set();

  constructor(context: NodeContext) {
    this.#context = context;
  }

  get isOn(): boolean {
    return this.#isOn;
  }

  /** The longest time for which an evictable key of this node's primaries has been unused, or 0 without tracking. */
  get oldestIdleMs(): number {
    const orders = this.#context.primaries.map((partition) => partition?.state.keys.uses);
    return orders.reduce((most, order) => (order instanceof UseOrder ? Math.max(most, order.oldestIdleMs) : most), 0);
  }

  /**
   * Tracks all evictable keys, or else those of the quotas with `eviction=lru` (Q8). If that selects other keys than
   * before, it discards the orders, which frees their memory.
   */
  setScope(tracksAll: boolean, policies: readonly Policy[]): void {
    const caches = policies.filter(({ eviction }) => eviction === 'lru');
    const quotas = policies.filter(
      ({ prefix, quotaBytes }) => quotaBytes !== undefined && caches.some((cache) => prefix.startsWith(cache.prefix)),
    );
    const name = tracksAll ? 'all' : JSON.stringify(quotas.map((quota) => [quota.prefix, caches.includes(quota)]));
    if (name === this.#scopeName) return;
    this.#scopeName = name;
    this.#isOn = tracksAll || caches.length > 0;
    this.#scope = tracksAll ? null : scopeOf(quotas);
    for (const replica of this.#context.replicas) if (replica !== null) replica.state.keys.uses = null;
    if (this.#isOn) this.maintain();
  }

  /** Gives a use order to each new key table, and caps the idle times of the others. Call it periodically. */
  maintain(): void {
    for (const replica of this.#context.replicas) if (replica !== null) this.orderOf(replica.state.keys).capIdleTimes();
  }

  /** Returns the use order of `keys`, which it creates if necessary. Call it only while the tracking is on. */
  orderOf(keys: KeyTable): UseOrder {
    if (keys.uses instanceof UseOrder) return keys.uses;
    const order = new UseOrder(keys, this.#context, this.#scope);
    keys.uses = order;
    if (!order.isBuilt && !this.#isBuilding) {
      this.#isBuilding = true;
      this.#context.ports.timers.atTurnEnd(this.#build);
    }
    return order;
  }

  readonly #build = (): void => {
    const { replicas, ports, stopping } = this.#context;
    let steps = BUILD_STEPS_PER_TURN;
    for (let id = 0; id < replicas.length && steps > 0; id += 1) {
      const order = replicas[id]?.state.keys.uses;
      if (order instanceof UseOrder) steps -= order.build(steps);
    }
    this.#isBuilding = steps === 0 && !stopping;
    if (this.#isBuilding) ports.timers.atTurnEnd(this.#build);
  };

  /** Returns the writer of the control link to `member`, or null if there is no link or it is congested. */
  #framesTo(member: number): FrameWriter | null {
    const frames = this.#context.members.peerOf(member)?.control?.frames;
    return frames === undefined || frames.queuedBytes > QUEUED_BYTES_MAX ? null : frames;
  }

  // ---- from a primary to its backups

  /** Schedules a report of the partition's idle time for the next call of `sendReports`. */
  reportSoon(partition: PartitionPrimary): void {
    if (this.#isOn) this.#unreported.add(partition);
  }

  sendReports(): void {
    if (this.#unreported.size === 0) return;
    for (const partition of this.#unreported) if (this.#isOn && !partition.ended) this.#sendReport(partition);
    this.#unreported.clear();
  }

  #sendReport({ id, epoch, state, primary }: PartitionPrimary): void {
    const { oldestIdleMs } = this.orderOf(state.keys);
    for (const { member } of primary.followers) {
      const frames = this.#framesTo(member);
      if (frames === null) continue;
      beginNamed(frames, IDLE, 0, id, epoch);
      frames.u32(oldestIdleMs);
      frames.end();
    }
  }

  /** Handles a primary's report of how long the oldest key of a partition has been idle (IDLE). */
  onIdleReport(peer: Peer, id: number, epoch: number, idleMs: number): void {
    const backup = this.#context.backups[id] ?? null;
    if (!this.#isOn || backup?.epoch !== epoch || backup.primaryMember !== peer.slot) return;
    this.orderOf(backup.replica.state.keys).onPrimaryReport(idleMs);
  }

  // ---- from a backup to its primary

  /**
   * Counts a stale read of the key in `slot` as a use. A backup reports the key to the primary only when the key has
   * aged noticeably, so the traffic does not grow with the number of its reads.
   */
  onStaleRead(id: number, keys: KeyTable, slot: number): void {
    if (!this.#isOn || !keys.isEvictable(slot)) return;
    const order = this.orderOf(keys);
    if (!order.tracks(slot)) return;
    const backup = this.#context.backups[id] ?? null;
    if (backup === null) return order.use(slot);
    const intervalMs = Math.max(REPORT_MS_MIN, Math.min(REPORT_MS_MAX, order.oldestIdleMs * REPORT_SHARE));
    if (order.idleMs(slot) < intervalMs) return;
    const frames = this.#framesTo(backup.primaryMember);
    if (frames === null) return;
    order.use(slot);
    frames.write(USED, 0, keys.keyChunk(slot), keys.keyOffset(slot), keys.keyOffset(slot) + keys.keyLength(slot));
  }

  /** Handles a backup's report that it has served a stale read of the key `bytes[start, end)` (USED). */
  onUseReport(bytes: Uint8Array, start: number, end: number): void {
    const { primaries, partitionCount } = this.#context;
    primaries[partitionOfSlot(hashSlot(bytes, start, end), partitionCount)]?.state.keys.access(bytes, start, end);
  }
}

/** Selects the keys whose own quota has `eviction=lru`. `quotas` must include all those inside such a quota's prefix. */
function scopeOf(quotas: readonly Policy[]): UseScope {
  const prefixes = new PrefixMatcher(quotas.map(({ prefix }) => prefix));
  const isLru = quotas.map(({ eviction }) => eviction === 'lru');
  return (keys, slot) => {
    const start = keys.keyOffset(slot);
    const quota = quotaOf(prefixes, keys.keyChunk(slot), start, start + keys.keyLength(slot));
    return quota >= 0 && isLru[quota] === true;
  };
}
