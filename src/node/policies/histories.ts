/** Decides which keys of a write have a history, what their records cost, and appends their entries (Q9, Q13). */
import { copyBytes, writeU48 } from '../../base/bytes.ts';
import { ABSENCE_VALUES, HISTORY_KEY_BYTES_MAX, recordNameLength } from '../../base/history-keys.ts';
import { type Policy, quotaCostOf } from '../../base/policies.ts';
import { PrefixMatcher } from '../../base/prefix-matcher.ts';
import { bytesNeeded, type KeyTable } from '../../keyspace/key-table.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import * as entry from '../../state/operations/save-version.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { Effect, type WriteChanges } from './write-changes.ts';

/** The cluster version from which records have format 2 (Q11). */
const FORMAT_2_VERSION = 10;

const body: Uint8Array = new Uint8Array(entry.SAVE_KEY + HISTORY_KEY_BYTES_MAX);

export class Histories {
  readonly #policies: readonly Policy[];
  readonly #prefixes: PrefixMatcher;

  /** Each of the `policies` must have a history or an exemption. */
  constructor(policies: readonly Policy[]) {
    this.#policies = policies;
    this.#prefixes = new PrefixMatcher(policies.map(({ prefix }) => prefix));
  }

  /** Returns the policy for the history of the key `key[start, end)`, or null if the key has none. */
  policyOf(key: Uint8Array, start: number, end: number): Policy | null {
    const index = this.#prefixes.match(key, start, end);
    const policy = index < 0 ? null : (this.#policies[index] as Policy);
    return policy === null || policy.history === 'off' || recordNameLength(key, start, end) < 0 ? null : policy;
  }

  /** Appends a `saveVersion` entry for each of the `changes` whose key has a history. The write must follow directly. */
  append(
    partition: PartitionPrimary,
    changes: WriteChanges,
    bytes: Uint8Array,
    { clusterMap, ports }: NodeContext,
  ): void {
    const { keys } = partition.state;
    writeU48(body, entry.SAVE_TIME, Math.max(0, Math.floor(ports.clock.unixMs())));
    const format = (clusterMap?.settings.clusterVersion ?? 0) >= FORMAT_2_VERSION ? entry.SAVE_FORMAT_2 : 0;
    while (changes.next()) {
      const { keyStart, keyEnd } = changes;
      const policy = this.policyOf(bytes, keyStart, keyEnd);
      if (policy === null) continue;
      body[entry.SAVE_VERSIONS] = policy.history as number;
      body[entry.SAVE_ENDS_ABSENCE] = changes.endsAbsence | format;
      writeU48(body, entry.SAVE_TTL, policy.historyTtlMs as number);
      copyBytes(bytes, keyStart, keyEnd, body, entry.SAVE_KEY);
      const length = entry.SAVE_KEY + keyEnd - keyStart;
      partition.primary.append(EntryKind.saveVersion, partition.logTimeMs(), body, 0, length);
      if (!changes.isCertain)
        partition.log.addBuiltBytes(savedLength(keys, keys.find(bytes, keyStart, keyEnd), changes));
    }
  }
}

/** Returns what the record for a change counts against a quota, or 0 if none is created. `slot` is that of the key. */
export function recordQuotaCost(keys: KeyTable, slot: number, change: WriteChanges, bytes: Uint8Array): number {
  if (!entry.createsRecord(keys, slot, change.endsAbsence)) return 0;
  const absence = slot < 0 ? ABSENCE_VALUES.absent : ABSENCE_VALUES.ttl;
  const valueLength = slot >= 0 && keys.lifetime(slot) === 0 ? keys.valueLength(slot) : absence.length;
  return quotaCostOf(recordNameLength(bytes, change.keyStart, change.keyEnd) + valueLength);
}

/** Like `recordQuotaCost`, for the node's memory. A value that the write certainly frees needs none. */
export function recordMemory(keys: KeyTable, slot: number, change: WriteChanges, bytes: Uint8Array): number {
  if (!entry.createsRecord(keys, slot, change.endsAbsence)) return 0;
  const nameLength = recordNameLength(bytes, change.keyStart, change.keyEnd);
  return keys.growthBytesPerKey + bytesNeeded(nameLength, change.isCertain ? 0 : savedLength(keys, slot, change));
}

/** A value whose TTL is being removed counts already, because the next write in flight would save it. */
function savedLength(keys: KeyTable, slot: number, { effect }: WriteChanges): number {
  return slot >= 0 && (keys.lifetime(slot) === 0 || effect === Effect.touch) ? keys.valueLength(slot) : 0;
}
