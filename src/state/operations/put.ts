/** Applies PUTK and CASK, which write a value, optionally only if the key has a given revision. */
import { WriteFlag } from '../../protocol/write.ts';
import type { PartitionState } from '../partition-state.ts';
import { rejectIfConflict, writeValue } from './common.ts';

export function applyPut(state: PartitionState): void {
  const { entry } = state;
  // An unconditional put skips this lookup.
  if (
    entry.hasFlag(WriteFlag.ifRevision) &&
    rejectIfConflict(state, state.keys.access(entry.data, entry.keyStart, entry.keyEnd))
  ) {
    state.takeUpload(); // A rejected write must still free its uploaded value.
    return;
  }
  writeValue(state);
  state.applied();
}
