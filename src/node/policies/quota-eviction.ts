/** Selects the keys that one primary evicts for the quotas that are too full, and appends their entries (Q8). */
import type { PrefixUsage } from '../../keyspace/prefix-usage.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import type { NodeContext } from '../context.ts';
import type { UseOrder } from '../eviction/use-order.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { QuotaLedger } from './quota-ledger.ts';

/** The number of random keys among which the best victim is chosen. */
const SAMPLE_KEYS = 8;
/** The most bytes of names that a primary evicts for one quota in one round. */
const ROUND_NAME_BYTES_MAX: number = 64 * 1024;

/**
 * Evicts `fraction` of a quota's evictable keys in a partition, rounded at random to an integer. Without an `order` of
 * use, it prefers the keys that are closest to expiry. The quota must have an evictable key in the partition.
 */
export function evictFraction(
  partition: PartitionPrimary,
  ledger: QuotaLedger,
  quota: number,
  fraction: number,
  order: UseOrder | null,
  random: NodeContext['random'],
): void {
  const { keys } = partition.state;
  const usage = keys.usage as PrefixUsage;
  const count = usage.evictableCounts[quota] as number;
  let nameBytes = 0;
  for (let left = Math.floor(fraction * count + random.u32() / 2 ** 32); left > 0; left -= 1) {
    if (!partition.writable || nameBytes >= ROUND_NAME_BYTES_MAX) return;
    let victim = -1;
    let highestAge = Number.NEGATIVE_INFINITY;
    for (let sample = 0; sample < SAMPLE_KEYS; sample += 1) {
      const slot = usage.evictableSlot(quota, random.u32());
      const age = order === null ? -keys.deadlineMs(slot) : order.idleMs(slot);
      if (age <= highestAge || partition.expiry.pending(slot) >= 0) continue;
      victim = slot;
      highestAge = age;
    }
    if (victim < 0) return;
    nameBytes += keys.keyLength(victim);
    ledger.addEviction(partition.expiry.append(victim, partition.logTimeMs(), EntryKind.evictKey), quota);
  }
}
