/**
 * Applies ATOM, a transaction. It first evaluates every operation against the state before the entry, and then applies
 * all writes or none (C1). No key is written twice, so the writes are independent of each other.
 */

import { BLOCK_BYTES_MAX } from '../../base/arena.ts';
import { bytesEqual, readU16, readU32, readU48, writeU32 } from '../../base/bytes.ts';
import type { ChangeTracker } from '../../keyspace/change-tracker.ts';
import { valueFitsBlock } from '../../keyspace/entry.ts';
import { EPHEMERAL, type KeyTable } from '../../keyspace/key-table.ts';
import * as codec from '../../protocol/atomic-codec.ts';
import { AtomicFailure, AtomicKind, AtomicReader } from '../../protocol/atomic-codec.ts';
import { DONE_EPOCH, DONE_OUTCOME, DONE_PAYLOAD, DoneOutcome } from '../../protocol/client-codec.ts';
import { buildPatched, PATCH_OLD_LENGTH, PATCH_REVISION } from '../../protocol/patch-codec.ts';
import { changesKey } from '../../protocol/request-keys.ts';
import { WriteFlag } from '../../protocol/write.ts';
import { RecordStatus } from '../../replication/outcomes.ts';
import type { PartitionState } from '../partition-state.ts';
import { hasDependentChanges, isFencedByOwnLock, selfContainedKey } from './ephemeral.ts';
import { readI64, setSum, sumOf, writeSum } from './increment.ts';
import { KeyChange } from './key-listeners.ts';

const PASSED = 0;
const cursor = new AtomicReader();
/** Holds a patched value while the key's block still has the old one. */
const patched: Uint8Array = new Uint8Array(BLOCK_BYTES_MAX);

export function applyAtomic(state: PartitionState, attachment: number, sequence: number): void {
  const { keys } = state;
  const { data, keyEnd: payload, end } = state.entry;
  for (const operation = cursor.reset(data, payload, end); operation.next();) {
    if (operation.kind === AtomicKind.publish) continue;
    // Only an ephemeral key can prevent a plain put or a delete.
    const isPlain = operation.kind === AtomicKind.put || operation.kind === AtomicKind.remove;
    if (isPlain && keys.ephemeralCount === 0) continue;
    const slot = keys.access(data, operation.keyStart, operation.keyEnd);
    const failure = failureOf(state, operation, slot);
    if (failure === PASSED) continue;
    state.setOutcome(RecordStatus.refused, slot < 0 ? 0 : keys.epoch(slot), slot < 0 ? 0 : keys.operation(slot));
    state.payloadHigh = failure;
    state.payloadLow = operation.index;
    return;
  }
  const report = state.entry.hasFlag(WriteFlag.reportsKeys) ? reportOfKeys(state) : null;
  const isDependent = state.fenceCount > 0 && hasDependentChanges(state);
  let firstSum: bigint | null = null;
  let reportsTime = false;
  for (const operation = cursor.reset(data, payload, end); operation.next();) {
    const sum = changesKey(operation) ? write(state, operation, isDependent) : null;
    firstSum ??= sum;
    reportsTime ||= operation.kind === AtomicKind.checkEntryOrExpired;
  }
  if (state.feeds.hasChannels) publishMessages(state);
  state.applied();
  // From the time, the client derives which of its keys have expired (C44).
  if (firstSum !== null || reportsTime) setSum(state, firstSum ?? BigInt(Math.floor(state.entry.timeMs)));
  if (report !== null) retainReport(state, attachment, sequence, report);
}

/** Returns the body of a reply with only its bits, which show the operations whose keys exist (C53). */
function reportOfKeys({ keys, entry: { data, keyEnd, end } }: PartitionState): Uint8Array {
  const report = new Uint8Array(codec.EXISTED_BITS + Math.ceil(readU16(data, keyEnd) / 8));
  for (const operation = cursor.reset(data, keyEnd, end); operation.next();) {
    if (operation.isChannel || keys.find(data, operation.keyStart, operation.keyEnd) < 0) continue;
    const at = codec.EXISTED_BITS + (operation.index >> 3);
    report[at] = (report[at] as number) | (1 << (operation.index & 7));
  }
  return report;
}

/** Completes the reply, and retains it for retries like that to a logged read (R30). */
function retainReport(state: PartitionState, attachment: number, sequence: number, report: Uint8Array): void {
  report[DONE_OUTCOME] = DoneOutcome.applied;
  writeU32(report, DONE_EPOCH, state.epoch);
  writeU32(report, DONE_EPOCH + 4, state.operation);
  writeU32(report, DONE_PAYLOAD, state.payloadHigh);
  writeU32(report, DONE_PAYLOAD + 4, state.payloadLow);
  const { outcomes } = state.attachments;
  if (outcomes.recordRead(attachment, sequence, state.entry.lowestUnanswered, report, 0, report.length))
    state.status = RecordStatus.read;
}

/**
 * Adds the entry's messages to the feeds of their channels. It must run after the writes, so that in `through` mode the
 * messages wait until the store has the keys that the transaction names (C31).
 */
function publishMessages({ entry, feeds, keys }: PartitionState): void {
  const position = keys.notes === null ? 0 : revealedPosition(keys, keys.notes, entry);
  for (const operation = cursor.reset(entry.data, entry.keyEnd, entry.end); operation.next();)
    if (operation.kind === AtomicKind.publish)
      feeds.publish(entry.data, operation.keyStart, operation.keyEnd, operation.end, position);
}

/** Returns the log position of the last change that the success of the applied transaction may reveal. */
function revealedPosition(
  keys: KeyTable,
  notes: ChangeTracker,
  { data, keyEnd, end }: PartitionState['entry'],
): number {
  const key = selfContainedKey(data, keyEnd, end);
  if (key === null) return notes.lastChange;
  if (key.start === key.end) return 0;
  const slot = keys.find(data, key.start, key.end);
  const isPersistent = slot >= 0 && !keys.isEphemeral(slot);
  return isPersistent ? notes.lastChange : notes.lastRemovalOf(data, key.start, key.end);
}

/**
 * Returns whether the key in `slot`, or a missing key if that is -1, passes a check at the log time `nowMs`. A get always
 * passes.
 */
export function passesCheck(keys: KeyTable, operation: AtomicReader, slot: number, nowMs: number): boolean {
  const { bytes, kind, keyEnd, end } = operation;
  if (codec.isGetKind(kind)) return true;
  if (slot < 0 && codec.allowsExpiry(kind)) return nowMs >= readU48(bytes, keyEnd + 8);
  const checksTtl = kind === AtomicKind.checkEntry || kind === AtomicKind.checkEntryOrExpired;
  if (checksTtl && slot >= 0 && keys.deadlineMs(slot) !== readU48(bytes, keyEnd + 8)) return false;
  if (checksTtl || kind === AtomicKind.checkRevision || kind === AtomicKind.checkRevisionOrExpired) {
    const epoch = slot < 0 ? 0 : keys.epoch(slot);
    const operation = slot < 0 ? 0 : keys.operation(slot);
    return epoch === readU32(bytes, keyEnd) && operation === readU32(bytes, keyEnd + 4);
  }
  if (slot < 0 || kind === AtomicKind.checkExists) return slot >= 0;
  const length = keys.valueLength(slot);
  return length === end - keyEnd && bytesEqual(bytes, keyEnd, keys.valueChunk(slot), keys.valueOffset(slot), length);
}

/** Returns whether an operation of an unfenced transaction would pass if it were applied to the current state. */
export function passesNow(state: PartitionState, operation: AtomicReader, slot: number): boolean {
  const needsLock = operation.kind === AtomicKind.putEphemeral || (slot >= 0 && state.keys.isEphemeral(slot));
  return !needsLock && failureOf(state, operation, slot) === PASSED;
}

/** Returns the `AtomicFailure` with which the operation prevents the commit, or PASSED. */
function failureOf(state: PartitionState, operation: AtomicReader, slot: number): number {
  const { keys } = state;
  const { bytes, kind, keyStart, keyEnd } = operation;
  if (!operation.isWrite) return passesCheck(keys, operation, slot, state.entry.timeMs) ? PASSED : AtomicFailure.check;
  const isEphemeral = slot >= 0 && keys.isEphemeral(slot);
  const needsLock = isEphemeral || kind === AtomicKind.putEphemeral;
  if (needsLock && !isFencedByOwnLock(state, bytes, keyStart, keyEnd)) return AtomicFailure.notHolder;
  if (kind === AtomicKind.remove) return PASSED;
  if (kind === AtomicKind.putEphemeral) return slot < 0 || isEphemeral ? PASSED : AtomicFailure.isPersistent;
  if (isEphemeral) return AtomicFailure.isEphemeral;
  if (kind === AtomicKind.patch) return matchesPatch(keys, operation, slot) ? PASSED : AtomicFailure.check;
  return kind === AtomicKind.increment ? incrementFailureOf(keys, operation, slot) : PASSED;
}

/** Returns whether the key in `slot` has the value for which a patch was made (Y7). */
function matchesPatch(keys: KeyTable, { bytes, keyEnd }: AtomicReader, slot: number): boolean {
  if (slot < 0 || keys.valueLength(slot) !== readU32(bytes, keyEnd + PATCH_OLD_LENGTH)) return false;
  const at = keyEnd + PATCH_REVISION;
  return keys.epoch(slot) === readU32(bytes, at) && keys.operation(slot) === readU32(bytes, at + 4);
}

/** Stores a patched value. A large one is built in its final array, because readers may still use the old array. */
function putPatched({ keys, entry }: PartitionState, operation: AtomicReader, deadlineMs: number): void {
  const { bytes, keyStart, keyEnd, end, valueBytes } = operation;
  const slot = keys.find(bytes, keyStart, keyEnd);
  const value = valueFitsBlock(keyEnd - keyStart, valueBytes) ? patched : new Uint8Array(valueBytes);
  buildPatched(bytes, keyEnd, end, keys.valueChunk(slot), keys.valueOffset(slot), value);
  if (value === patched)
    keys.put(bytes, keyStart, keyEnd, value, 0, valueBytes, entry.epoch, entry.operation, deadlineMs);
  else keys.putLarge(bytes, keyStart, keyEnd, value, entry.epoch, entry.operation, deadlineMs);
}

function incrementFailureOf(keys: KeyTable, { bytes, keyEnd }: AtomicReader, slot: number): number {
  const sum = sumOf(keys, slot, readI64(bytes, keyEnd + codec.INCREMENT_AMOUNT));
  if (sum === null) return AtomicFailure.notInteger;
  const isInRange =
    sum >= readI64(bytes, keyEnd + codec.INCREMENT_MIN) && sum <= readI64(bytes, keyEnd + codec.INCREMENT_MAX);
  return isInRange ? PASSED : AtomicFailure.outOfRange;
}

/** Applies a write that has passed its evaluation. Returns the sum of an increment, and null for any other write. */
function write(state: PartitionState, operation: AtomicReader, isDependent: boolean): bigint | null {
  const { bytes, kind, keyStart, keyEnd, end, keepsTtl } = operation;
  const { keys, entry, keyListeners } = state;
  if (kind === AtomicKind.remove) {
    const slot = keys.find(bytes, keyStart, keyEnd);
    if (slot < 0) return null;
    if (keys.isEphemeral(slot) && isDependent) keys.notes?.removed(bytes, keyStart, keyEnd);
    keys.remove(slot);
    keyListeners.notify(KeyChange.removed, bytes, keyStart, keyEnd);
    return null;
  }
  const isEphemeral = kind === AtomicKind.putEphemeral;
  const hasTtl = !isEphemeral && !keepsTtl;
  const ttlMs = hasTtl ? readU48(bytes, keyEnd) : 0;
  let deadlineMs = ttlMs === 0 ? 0 : entry.timeMs + ttlMs;
  if (kind === AtomicKind.expire) {
    const slot = keys.find(bytes, keyStart, keyEnd);
    if (slot < 0) return null;
    keys.setDeadline(slot, deadlineMs);
    keyListeners.notify(KeyChange.ttl, bytes, keyStart, keyEnd);
    return null;
  }
  if (keepsTtl) {
    const slot = keys.find(bytes, keyStart, keyEnd);
    if (slot >= 0) deadlineMs = keys.deadlineMs(slot);
  }
  if (kind === AtomicKind.increment) {
    const slot = keys.find(bytes, keyStart, keyEnd);
    const sum = sumOf(keys, slot, readI64(bytes, keyEnd + codec.INCREMENT_AMOUNT)) as bigint;
    writeSum(state, keyStart, keyEnd, sum, slot < 0 ? deadlineMs : keys.deadlineMs(slot));
    return sum;
  }
  const valueStart = hasTtl ? keyEnd + codec.TTL_BYTES : keyEnd;
  const lifetime = isEphemeral ? EPHEMERAL : deadlineMs;
  if (isEphemeral && isDependent) keys.notes?.removed(bytes, keyStart, keyEnd);
  if (kind === AtomicKind.patch) putPatched(state, operation, deadlineMs);
  else keys.put(bytes, keyStart, keyEnd, bytes, valueStart, end, entry.epoch, entry.operation, lifetime);
  keyListeners.notify(KeyChange.written, bytes, keyStart, keyEnd);
  return null;
}
