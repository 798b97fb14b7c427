/** Lets the checks of recipes follow the committed entries of a partition and read its keys. */
import type { PartitionState } from '../../../src/state/partition-state.ts';
import type { Ledger, PartitionLedger } from '../coordination/ledger.ts';
import type { KeyNames } from '../scenario/key-names.ts';

const decoder = new TextDecoder();

/** `isRestart` is true if the partition started empty or was loaded from a store, which may have lost data. */
type EntryListener = (state: PartitionState, revision: bigint, isRestart: boolean) => void;

/** Calls `listener` when the first replica of a partition has applied an entry. */
export function followPartition(ledger: Ledger, id: number, listener: EntryListener): void {
  const partition = ledger.partitions[id] as PartitionLedger;
  ledger.listeners.push({
    onEntry: (entryPartition, state) => {
      if (entryPartition !== id) return;
      const { revision, current } = partition;
      listener(state, revision, current.isRestart && current.revision === revision);
    },
  });
}

/** Returns the value of a key, or null if it does not exist. */
export function valueIn({ keys }: PartitionState, key: Uint8Array): string | null {
  const slot = keys.find(key, 0, key.length);
  if (slot < 0) return null;
  const start = keys.valueOffset(slot);
  return decoder.decode(keys.valueChunk(slot).subarray(start, start + keys.valueLength(slot)));
}

/** Returns the value of a key if the last applied entry wrote it, and otherwise null. */
export function writtenBy(state: PartitionState, key: Uint8Array): string | null {
  const { keys, appliedEpoch, appliedOperation } = state;
  const slot = keys.find(key, 0, key.length);
  const isWritten = slot >= 0 && keys.epoch(slot) === appliedEpoch && keys.operation(slot) === appliedOperation;
  return isWritten ? valueIn(state, key) : null;
}

/** Returns how often the partition of `key` has started empty or was loaded from a store, and so may have lost data. */
export function restartsOf(ledger: Ledger, names: KeyNames, key: string): number {
  const { versions } = ledger.partitions[names.partitionOf(key)] as PartitionLedger;
  return versions.reduce((count, { isRestart }) => count + Number(isRestart), 0);
}
