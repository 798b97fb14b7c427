/** Applies LCKK and ULKK. The rules for granting locks are in lock-entries.ts. */
import { mayWrite } from '../../base/lock-mode.ts';
import { WriteFlag } from '../../protocol/write.ts';
import type { Attachment } from '../../replication/attachments.ts';
import { RecordStatus } from '../../replication/outcomes.ts';
import type { PartitionState } from '../partition-state.ts';
import { writeValue } from './key-writes.ts';

const NONE = -1;

export function applyAcquire(state: PartitionState, attachment: number, sequence: number): void {
  state.lockEntries.acquire(attachment, sequence);
}

/**
 * Releases a lock only if the entry has the holder's session and fencing token (L6). With the `store` flag it also
 * writes the key in the same step, before the next holder gets the lock (L8).
 */
export function applyRelease(state: PartitionState, attachment: number): void {
  const { entry, lockEntries } = state;
  const held = lockEntries.holding(attachment, lockEntries.takeGrantSequence());
  const stores = entry.hasFlag(WriteFlag.store);
  if (held === NONE || (stores && !mayWrite(state.locks.requests.mode(held)))) {
    state.takeUpload(); // A rejected write must still free its uploaded value.
    return state.setOutcome(held === NONE ? RecordStatus.notHeld : RecordStatus.fenced, 0, 0);
  }
  if (stores) writeValue(state);
  const isGivenBack = entry.hasFlag(WriteFlag.givenBack);
  if (isGivenBack) lockEntries.giveBack(held, state.attachments.atSlot(attachment) as Attachment);
  else lockEntries.release(held);
  state.applied();
}
