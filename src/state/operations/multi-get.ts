/** Evaluates the checks and gets of an MGET or MGTL at one instant (C3), and encodes the body of the reply. */
import { copyBytes, readU32 } from '../../base/bytes.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import {
  ATOMIC_LIMITS,
  ATOMIC_VALUE_BYTES_MAX,
  AtomicFailure,
  AtomicKind,
  AtomicReader,
  allowsExpiry,
  EXPIRED_END,
  isGetKind,
  VALUE_PREFIX_BYTES,
} from '../../protocol/atomic-codec.ts';
import { DoneOutcome } from '../../protocol/client-codec.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { SCAN_PAGE_BYTES_MAX } from '../../protocol/limits.ts';
import type { PartitionState } from '../partition-state.ts';
import { passesCheck } from './atomic.ts';

/** The size of a page of gets that have value limits. It fits 2 MiB. */
const LARGE_PAGE_BYTES: number = ATOMIC_LIMITS.bytes + 128 * 1024;

/** Returns the tokens of absent keys (C52). Only a primary has them. */
export interface AbsenceTracker {
  track(bytes: Uint8Array, start: number, end: number): number;
}

const cursor = new AtomicReader();

/**
 * Appends the result of the valid operations in `bytes[start, end)` to the current frame. If the values exceed the size
 * of a page, it has only the first ones, and the client requests the rest. `nowMs` is the log time.
 *
 * Returns null, or the get whose value is too large for a transaction. The caller must then discard the frame.
 */
export function writeMultiGot(
  frames: FrameWriter,
  state: PartitionState,
  nowMs: number,
  bytes: Uint8Array,
  start: number,
  end: number,
  absences?: AbsenceTracker,
): AtomicReader | null {
  const { keys } = state;
  let mayHaveExpired = false;
  for (const operation = cursor.reset(bytes, start, end); operation.next();) {
    if (isGetKind(operation.kind)) continue;
    const slot = keys.access(bytes, operation.keyStart, operation.keyEnd);
    mayHaveExpired ||= allowsExpiry(operation.kind);
    if (passesCheck(keys, operation, slot, nowMs)) continue;
    frames.u8(DoneOutcome.refused);
    writeRevision(frames, keys, slot);
    frames.u32(AtomicFailure.check);
    frames.u32(operation.index);
    return null;
  }
  frames.u8(DoneOutcome.applied);
  frames.u32(state.appliedEpoch);
  frames.u32(state.appliedOperation);
  if (mayHaveExpired) writeExpired(frames, keys, cursor.reset(bytes, start, end));
  for (const get = cursor.reset(bytes, start, end); get.next();) {
    if (!isGetKind(get.kind)) continue;
    if (get.end === get.keyEnd && frames.frameBytes >= SCAN_PAGE_BYTES_MAX) break;
    const result = writeGot(frames, keys, keys.access(bytes, get.keyStart, get.keyEnd), get, nowMs, absences);
    if (result !== 'written') return result === 'too-large' ? get : null;
  }
  return null;
}

/** Appends the result of one get, whose key is in `slot`, unless it does not fit into the page or into a transaction. */
export function writeGot(
  frames: FrameWriter,
  keys: KeyTable,
  slot: number,
  get: AtomicReader,
  nowMs: number,
  absences?: AbsenceTracker,
): 'written' | 'page-full' | 'too-large' {
  const { bytes } = get;
  const hasLimit = get.end > get.keyEnd;
  const length = slot < 0 ? 0 : keys.valueLength(slot);
  const defaultLimit = get.kind === AtomicKind.get ? ATOMIC_LIMITS.valueBytes : ATOMIC_VALUE_BYTES_MAX;
  const isLarge = length > (hasLimit ? readU32(bytes, get.keyEnd) : defaultLimit);
  const sent = isLarge ? Math.min(length, hasLimit ? VALUE_PREFIX_BYTES : 0) : length;
  if (frames.frameBytes + sent > LARGE_PAGE_BYTES) return 'page-full';
  if (isLarge && get.kind === AtomicKind.get) return 'too-large';
  writeRevision(frames, keys, slot);
  frames.u32(length);
  if (get.kind !== AtomicKind.get) {
    const deadlineMs = slot < 0 ? 0 : keys.deadlineMs(slot);
    const isTracked = slot < 0 && get.kind === AtomicKind.getTracked && absences !== undefined;
    frames.u48(isTracked ? absences.track(bytes, get.keyStart, get.keyEnd) : deadlineMs);
    // The key was alive when a deferred read arrived, so its deadline may have passed since.
    frames.u48(deadlineMs === 0 ? 0 : Math.max(1, deadlineMs - nowMs));
  }
  if (sent === 0) return 'written';
  frames.reserve(sent);
  if (sent === length) keys.copyValue(slot, frames.buffer, frames.length);
  else {
    const offset = keys.valueOffset(slot);
    copyBytes(keys.valueChunk(slot), offset, offset + sent, frames.buffer, frames.length);
  }
  frames.length += sent;
  return 'written';
}

/** Lists the checks that have passed because their keys have expired (C44). */
function writeExpired(frames: FrameWriter, keys: KeyTable, operation: AtomicReader): void {
  while (operation.next()) {
    const { bytes, kind, keyStart, keyEnd, index } = operation;
    if (allowsExpiry(kind) && keys.find(bytes, keyStart, keyEnd) < 0) frames.u16(index);
  }
  frames.u16(EXPIRED_END);
}

function writeRevision(frames: FrameWriter, keys: KeyTable, slot: number): void {
  frames.u32(slot < 0 ? 0 : keys.epoch(slot));
  frames.u32(slot < 0 ? 0 : keys.operation(slot));
}
