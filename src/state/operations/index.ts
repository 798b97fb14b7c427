/**
 * Registers the apply function of each kind of client write. A `WriteKind` without a function fails the type check.
 *
 * Every replica runs these functions on committed entries, so they must be deterministic (R16). The caller has already
 * checked the session and the fence, and has skipped duplicates. Each function reads `state.entry`, changes the state,
 * notifies `state.keyListeners` of each key that it changed, and sets the outcome with `state.applied()` or
 * `state.setOutcome()`.
 */
import { WriteKind } from '../../protocol/operations.ts';
import type { PartitionState } from '../partition-state.ts';
import { applyAtomic } from './atomic.ts';
import { applyIncrement } from './increment.ts';
import { applyPut, applyRemove, applyTimeToLive } from './key-writes.ts';
import { applyAcquire, applyRelease } from './lock.ts';
import { applyMultiRead, applyRead } from './logged-read.ts';
import { applyPutRows } from './put-rows.ts';
import { applyRate } from './rate.ts';
import { applyReservation } from './reservation.ts';

/**
 * `attachment` is the slot of the session that sent the write, and `sequence` is the write's number in that session.
 */
type Apply = (state: PartitionState, attachment: number, sequence: number) => void;

const byName: Readonly<Record<keyof typeof WriteKind, Apply>> = {
  put: applyPut,
  putRows: applyPutRows,
  atomic: applyAtomic,
  remove: applyRemove,
  increment: applyIncrement,
  acquire: applyAcquire,
  release: applyRelease,
  timeToLive: applyTimeToLive,
  rate: applyRate,
  reservation: applyReservation,
  read: applyRead,
  multiRead: applyMultiRead,
};

const byKind: Apply[] = [];
for (const [name, kind] of Object.entries(WriteKind)) byKind[kind] = byName[name as keyof typeof WriteKind];

/** Applies the current entry of `state`, which is a client write of the given `WriteKind`. */
export function applyWrite(kind: number, state: PartitionState, attachment: number, sequence: number): void {
  (byKind[kind] as Apply)(state, attachment, sequence);
}
