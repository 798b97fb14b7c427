/** Applies DELK, which deletes a key, optionally only if it has a given revision. */
import type { PartitionState } from '../partition-state.ts';
import { rejectIfConflict, succeedWithoutKey } from './common.ts';
import { KeyChange } from './key-listeners.ts';

export function applyRemove(state: PartitionState): void {
  const { data, keyStart, keyEnd } = state.entry;
  const slot = state.keys.find(data, keyStart, keyEnd);
  if (rejectIfConflict(state, slot)) return;
  if (slot < 0) return succeedWithoutKey(state);
  state.keys.remove(slot);
  state.keyListeners.notify(KeyChange.removed, data, keyStart, keyEnd);
  state.applied();
}
