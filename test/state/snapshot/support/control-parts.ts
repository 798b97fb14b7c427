/** Encodes a state's sessions, locks and feeds in one step, for comparisons. */
import { ByteWriter } from '../../../../src/base/byte-writer.ts';
import type { PartitionState } from '../../../../src/state/partition-state.ts';
import { partsAfterLocks, partsBeforeLocks, writeLock } from '../../../../src/state/snapshot/control-parts.ts';

export function controlParts(state: PartitionState): Buffer {
  const { locks } = state;
  const writer = new ByteWriter();
  for (let slot = locks.next(0); slot >= 0; slot = locks.next(slot + 1)) writeLock(writer, locks, slot);
  return Buffer.concat([partsBeforeLocks(state), writer.finish(), partsAfterLocks(state)]);
}
