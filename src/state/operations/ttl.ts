/** Applies TTLK, which sets or clears a key's TTL. The key keeps its revision, because its value does not change. */
import { TTL_UNCHANGED } from '../../protocol/write.ts';
import type { PartitionState } from '../partition-state.ts';
import { deadlineOf, rejectIfConflict, succeedWithoutKey } from './common.ts';
import { KeyChange } from './key-listeners.ts';

export function applyTimeToLive(state: PartitionState): void {
  const { entry, keys } = state;
  const { data, keyStart, keyEnd } = entry;
  const slot = keys.access(data, keyStart, keyEnd);
  if (rejectIfConflict(state, slot)) return;
  if (slot < 0) return succeedWithoutKey(state);
  if (entry.span !== TTL_UNCHANGED) {
    keys.setDeadline(slot, deadlineOf(entry));
    state.keyListeners.notify(KeyChange.ttl, data, keyStart, keyEnd);
  }
  state.applied();
  state.epoch = keys.epoch(slot);
  state.operation = keys.operation(slot);
}
