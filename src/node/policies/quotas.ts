/**
 * Enforces the quotas of one set of prefixes on a node: it admits the writes of the node's primaries, and decides how
 * much they evict (Q5 to Q8). A quota is identified by the index of its prefix.
 */
import type { EvictionPolicy } from '../../base/eviction-policy.ts';
import type { Policy } from '../../base/policies.ts';
import { PrefixMatcher } from '../../base/prefix-matcher.ts';
import { addAt } from '../../keyspace/prefix-usage.ts';
import type { QuotaFacts } from '../../protocol/node-facts.ts';
import type { NodeContext } from '../context.ts';
import type { Evictor } from '../eviction/evictor.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { evictFraction } from './quota-eviction.ts';
import { type LedgerSums, QuotaLedger } from './quota-ledger.ts';
import { QuotaUsage } from './quota-usage.ts';
import type { WriteGrowth } from './write-growth.ts';

/** The shares of a quota above which it evicts, that a round frees beyond the excess, and that includes the reserve. */
const EVICTION_SHARE = 0.9;
const BATCH_SHARE = 0.01;
const RESERVE_SHARE = 1.1;
/** The most keys that all primaries of a node evict in one round. */
const ROUND_KEYS_MAX = 2048;
/** How long memory is set aside for a delayed write. It is longer than a client's pause between two attempts. */
const DEMAND_MS = 2000;
/** How long the status reports a rejected write as recent. */
const RECENT_MS = 60_000;

export type QuotaPolicy = Policy & { readonly quotaBytes: number };
export type Eviction = Pick<Evictor, 'isOn' | 'uses'>;

export class Quotas implements LedgerSums {
  readonly usage: QuotaUsage;
  /** The growth that has been admitted, but not applied yet. */
  readonly pendingBytes: Float64Array;
  readonly evictedKeys: Float64Array;
  readonly rejectedWrites: Float64Array;
  readonly limits: Float64Array;
  /** The setting `eviction` of each quota's own policy. */
  #evictions: readonly Policy['eviction'][] = [];
  #hasOwnEviction = false;
  readonly #context: NodeContext;
  readonly #eviction: Eviction;
  /** The growth of the largest write that is waiting for eviction, and the time until which it is expected to return. */
  readonly #demandBytes: Float64Array;
  readonly #demandUntilMs: Float64Array;
  /** The last time at which the use was closer to the level of eviction than to the limit. */
  readonly #relievedAtMs: Float64Array;
  readonly #rejectedAtMs: Float64Array;

  /** Starts counting. The counters of a prefix continue those of the `previous` quotas. */
  constructor(context: NodeContext, eviction: Eviction, policies: readonly QuotaPolicy[], previous: Quotas | null) {
    const names = policies.map(({ prefix }) => prefix);
    const continued = (counts?: Float64Array): Float64Array =>
      Float64Array.from(names, (name) => counts?.[previous?.usage.prefixes.names.indexOf(name) ?? -1] ?? 0);
    this.#context = context;
    this.#eviction = eviction;
    this.usage = new QuotaUsage(context, new PrefixMatcher(names));
    this.limits = new Float64Array(names.length);
    this.evictedKeys = continued(previous?.evictedKeys);
    this.rejectedWrites = continued(previous?.rejectedWrites);
    this.pendingBytes = new Float64Array(names.length);
    this.#demandBytes = new Float64Array(names.length);
    this.#demandUntilMs = new Float64Array(names.length);
    this.#relievedAtMs = new Float64Array(names.length).fill(context.nowMs);
    this.#rejectedAtMs = new Float64Array(names.length).fill(-Infinity);
    this.update(policies);
  }

  /** Adopts the settings of `policies`, which must have the same prefixes as before. */
  update(policies: readonly QuotaPolicy[]): void {
    this.limits.set(policies.map(({ quotaBytes }) => quotaBytes));
    this.#evictions = policies.map(({ eviction }) => eviction);
    this.#hasOwnEviction = this.#evictions.some((eviction) => eviction !== undefined);
  }

  get evictsAny(): boolean {
    return this.#hasOwnEviction || this.#eviction.isOn;
  }

  evicts(quota: number): boolean {
    return this.#evictionOf(quota) !== 'none';
  }

  #evictionOf(quota: number): EvictionPolicy {
    return this.#evictions[quota] ?? this.#context.clusterMap?.settings.eviction ?? 'none';
  }

  facts(): QuotaFacts[] {
    this.usage.update();
    return this.usage.prefixes.names.map((prefix, quota) => ({
      prefix,
      quotaBytes: this.limits[quota] as number,
      ...(this.evicts(quota) && { eviction: this.#evictionOf(quota) as 'lru' | 'ttl' }),
      usedBytes: Math.round(this.usage.usedBytes(quota)),
      unevictableBytes: Math.round(this.#unevictableBytes(quota)),
      evictedKeys: this.evictedKeys[quota] as number,
      rejectedWrites: this.rejectedWrites[quota] as number,
      ...(this.#context.nowMs - (this.#rejectedAtMs[quota] as number) < RECENT_MS && { hasRecentRejection: true }),
    }));
  }

  // ---- admission

  /** Returns whether a write fits into a quota now, beside the writes in flight. */
  fitsNow(quota: number, growth: WriteGrowth): boolean {
    const bytes = growth.net[quota] as number;
    const pendingBytes = this.pendingBytes[quota] as number;
    const limit = this.limits[quota] as number;
    const contendedBytes = pendingBytes === 0 ? 0 : (growth.contended[quota] as number);
    const expectedBytes = this.usage.usedBytes(quota) + pendingBytes + contendedBytes;
    // Concurrent writes that replace one key with another could all count on the same delete.
    if (bytes <= 0) return growth.gross[quota] === 0 || pendingBytes === 0 || expectedBytes <= limit * RESERVE_SHARE;
    // A smaller write must not take the memory that is set aside for a larger one.
    const neededBytes = growth.mayUseReserve ? bytes : Math.max(bytes, this.#activeDemandBytes(quota));
    return expectedBytes + neededBytes <= limitFor(limit, growth);
  }

  /**
   * Returns whether a write fits into a quota once the writes in flight have ended and keys have been evicted. If so,
   * it sets that memory aside. `otherBytes` must fit as well.
   */
  fitsLater(quota: number, growth: WriteGrowth, otherBytes: number): boolean {
    const bytes = growth.net[quota] as number;
    if (bytes <= 0) return true;
    const isEvicting = this.evicts(quota);
    const neededBytes = otherBytes + bytes + (isEvicting ? (growth.replacedEvictable[quota] as number) : 0);
    const remainingBytesMax = limitFor(this.limits[quota] as number, growth) - neededBytes;
    if (this.#unevictableBytes(quota) > remainingBytesMax) return false;
    if (!isEvicting) return true;
    // Other primaries do not know of this write, so they evict only down to the default level. If the use has stayed
    // high for long, they hold other partitions than this node and see no reason to evict.
    const { nowMs, ports } = this.#context;
    const isStuck = nowMs - (this.#relievedAtMs[quota] as number) > DEMAND_MS;
    const usedBytes = this.usage.usedBytes(quota);
    const levelBytes = isStuck ? usedBytes : Math.min(usedBytes, this.#defaultLevel(quota));
    if (levelBytes > remainingBytesMax && levelBytes - this.#evictableOnPrimaries(quota) > remainingBytesMax)
      return false;
    if (bytes >= this.#activeDemandBytes(quota)) {
      this.#demandBytes[quota] = bytes;
      this.#demandUntilMs[quota] = nowMs + DEMAND_MS;
    }
    ports.turn.wake();
    return true;
  }

  /** Counts the growth of the write that the primary appends next, until it is applied. */
  onAdmitted(partition: PartitionPrimary, growth: WriteGrowth): void {
    for (let at = 0; at < growth.count; at += 1) {
      const quota = growth.quotas[at] as number;
      const bytes = growth.gross[quota] as number;
      if (bytes === 0) continue;
      this.#ledgerOf(partition).addWrite(partition.log.next, quota, bytes);
      if (bytes >= (this.#demandBytes[quota] as number)) this.#demandBytes[quota] = 0;
    }
  }

  /** Counts a write that has failed for good, and frees the memory that an earlier attempt of it has set aside. */
  onRejected(quota: number, growth: WriteGrowth): void {
    addAt(this.rejectedWrites, quota, 1);
    this.#rejectedAtMs[quota] = this.#context.nowMs;
    if (growth.net[quota] === this.#demandBytes[quota]) this.#demandBytes[quota] = 0;
  }

  #ledgerOf(partition: PartitionPrimary): QuotaLedger {
    if (partition.ledger?.sums !== this) partition.ledger = new QuotaLedger(this);
    return partition.ledger;
  }

  #unevictableBytes(quota: number): number {
    return this.usage.usedBytes(quota) - (this.evicts(quota) ? this.usage.evictableBytes(quota) : 0);
  }

  #evictableOnPrimaries(quota: number): number {
    let bytes = 0;
    for (const partition of this.#context.primaries) bytes += partition?.state.keys.usage?.evictable[quota] ?? 0;
    return bytes;
  }

  // ---- eviction

  /** Returns the use above which a quota evicts. If it is mostly unevictable, its cache may use half of the rest. */
  #defaultLevel(quota: number): number {
    const limit = this.limits[quota] as number;
    return Math.max(limit * EVICTION_SHARE, (limit + this.#unevictableBytes(quota)) / 2);
  }

  /** Makes each primary whose previous evictions are applied evict from the quotas that are too full. */
  evict(): void {
    const { primaries, random, nowMs } = this.#context;
    const { uses } = this.#eviction;
    let tooFull = 0;
    for (let quota = 0; quota < this.limits.length; quota += 1) {
      const highBytes = (this.#defaultLevel(quota) + (this.limits[quota] as number)) / 2;
      if (this.usage.usedBytes(quota) <= highBytes) this.#relievedAtMs[quota] = nowMs;
      if (this.#fractionToEvict(quota) > 0) tooFull += 1;
    }
    if (tooFull === 0) return;
    // A table that has just been loaded is not counted yet.
    const ready = primaries.filter(
      (one): one is PartitionPrimary =>
        !!one?.state.keys.usage && !!one.state.keys.evictableCount && one.writable && !one.ledger?.isEvicting,
    );
    for (let quota = 0; quota < this.limits.length; quota += 1) {
      const wanted = this.#fractionToEvict(quota);
      if (wanted === 0) continue;
      const countIn = ({ state }: PartitionPrimary): number => state.keys.usage?.evictableCounts[quota] ?? 0;
      const fraction = Math.min(wanted, ROUND_KEYS_MAX / tooFull / ready.reduce((sum, one) => sum + countIn(one), 0));
      for (const partition of ready) {
        if (countIn(partition) === 0) continue;
        const order = this.#evictionOf(quota) === 'lru' ? uses.orderOf(partition.state.keys) : null;
        evictFraction(partition, this.#ledgerOf(partition), quota, fraction, order, random);
      }
    }
    for (const partition of ready) if (partition.ledger?.isEvicting) partition.changed();
  }

  #activeDemandBytes(quota: number): number {
    return this.#context.nowMs <= (this.#demandUntilMs[quota] as number) ? (this.#demandBytes[quota] as number) : 0;
  }

  #fractionToEvict(quota: number): number {
    if (!this.evicts(quota)) return 0;
    const limit = this.limits[quota] as number;
    const demandBytes = this.#activeDemandBytes(quota);
    const excessBytes = this.usage.usedBytes(quota) - Math.min(this.#defaultLevel(quota), limit - demandBytes);
    const evictableBytes = this.usage.evictableBytes(quota);
    if (excessBytes <= 0 || evictableBytes === 0) return 0;
    // A round frees only half of the excess, because this node sees the evictions of other primaries late.
    const batchBytes = Math.min(limit * BATCH_SHARE, evictableBytes / 10);
    return Math.min(1, (excessBytes / 2 + batchBytes) / evictableBytes);
  }
}

function limitFor(limit: number, { mayUseReserve }: WriteGrowth): number {
  return mayUseReserve ? limit * RESERVE_SHARE : limit;
}
