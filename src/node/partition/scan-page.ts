/**
 * Encodes one page of a SCAN: the committed keys of one partition, in slot order, starting at a cursor. Current clients
 * send RNGE instead (range-page.ts), unless the cluster has older nodes.
 */
import { readU16, readU32, writeU32 } from '../../base/bytes.ts';
import { absorb, finish } from '../../base/mix.ts';
import { KeyRange } from '../../keyspace/key-range.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import * as codec from '../../protocol/client-codec.ts';
import { SCAN_PAGE_BYTES_MAX, SCAN_PAGE_ENTRIES_MAX, SCAN_PAGE_SLOTS_MAX } from '../../protocol/limits.ts';
import { SCND } from '../../protocol/opcode.ts';
import { unitsOfSlots } from '../connection/fair-share.ts';
import { type ReplyTarget, replyFail } from '../connection/reply.ts';

/** The largest value that is included in a scan page. The client fetches larger values with a separate get. */
const VALUE_BYTES_IN_PAGE_MAX = 64 * 1024;

/** The size of an entry without its key and value. */
const ENTRY_HEAD_BYTES = 20;

/** An arbitrary hash seed for scan cursors: the 32-bit golden ratio constant. */
const CURSORS_SEED = 0x9e3779b9;

const range = new KeyRange();

/** Validates a SCAN body. Returns its partition, or -1 if it is invalid. */
export function checkScan(body: Uint8Array, start: number, end: number): number {
  if (end - start < codec.SCAN_PREFIX) return -1;
  const partition = readU16(body, start + codec.SCAN_PARTITION);
  const prefixEnd = start + codec.SCAN_PREFIX + readU16(body, start + codec.SCAN_PREFIX_LENGTH);
  return prefixEnd === end ? partition : -1;
}

/** Returns the range of the valid SCAN request at `body[start]`. It is valid until the next call. */
export function scannedRange(body: Uint8Array, start: number): KeyRange {
  const prefixStart = start + codec.SCAN_PREFIX;
  return range.setPrefix(body, prefixStart, prefixStart + readU16(body, start + codec.SCAN_PREFIX_LENGTH));
}

/**
 * Writes the reply to a SCAN request. Keys never change slots, so a key that exists throughout the scan is returned
 * exactly once. A key that is added or removed during the scan may or may not be returned.
 *
 * Slot numbers are valid only in this node's key table. A cursor is therefore the slot number plus an offset derived
 * from the epoch, so that a cursor from another primary or epoch is rejected. A cursor cannot hold a key, so the
 * ordered index is used only if all keys with the prefix fit into the first page.
 */
export function writeScanPage(
  to: ReplyTarget,
  messageId: number,
  partition: number,
  keys: KeyTable,
  nowMs: number,
  revision: { epoch: number; operation: number },
  body: Uint8Array,
  start: number,
): void {
  if (to.closed) return;
  const { frames } = to;
  const cursorsFrom = firstCursor(partition, revision.epoch);
  const cursor = readU32(body, start + codec.SCAN_CURSOR);
  const first = cursor === 0 ? 0 : cursor - cursorsFrom;
  if (first < 0 || first >= keys.capacity) return replyFail(to, messageId, 'KV_NOT_FOUND', staleCursorText(partition));
  const entriesMax = Math.min(
    readU32(body, start + codec.SCAN_ENTRIES_MAX) || SCAN_PAGE_ENTRIES_MAX,
    SCAN_PAGE_ENTRIES_MAX,
  );
  const withValues = ((body[start + codec.SCAN_FLAGS] as number) & codec.ScanFlag.values) !== 0;
  const prefixStart = start + codec.SCAN_PREFIX;
  const prefixEnd = prefixStart + readU16(body, start + codec.SCAN_PREFIX_LENGTH);
  frames.begin(SCND, messageId);
  frames.u16(partition);
  frames.u32(revision.epoch);
  frames.u32(revision.operation);
  const cursorAt = frames.length;
  frames.u32(0);
  frames.u32(0);
  if (cursor === 0 && prefixEnd > prefixStart) {
    const count = writeAllInRange(to, keys, scannedRange(body, start), entriesMax, nowMs, withValues);
    if (count >= 0) {
      writeU32(frames.buffer, cursorAt + 4, count);
      return frames.end();
    }
  }
  let count = 0;
  const slotsEnd = Math.min(keys.capacity, first + SCAN_PAGE_SLOTS_MAX);
  let slot = keys.next(first, slotsEnd);
  while (slot >= 0 && count < entriesMax && frames.frameBytes < SCAN_PAGE_BYTES_MAX) {
    if (keys.keyStartsWith(slot, body, prefixStart, prefixEnd)) {
      writeEntry(to, keys, slot, nowMs, withValues);
      count += 1;
    }
    slot = keys.next(slot + 1, slotsEnd);
  }
  const next = slot >= 0 ? slot : slotsEnd < keys.capacity ? slotsEnd : 0;
  to.units += unitsOfSlots(Math.max(0, (next === 0 ? slotsEnd : next) - first));
  writeU32(frames.buffer, cursorAt, next === 0 ? 0 : cursorsFrom + next);
  writeU32(frames.buffer, cursorAt + 4, count);
  frames.end();
}

/** Writes all entries of a range and returns their number. Writes nothing and returns -1 if they exceed one page. */
function writeAllInRange(
  to: ReplyTarget,
  keys: KeyTable,
  within: KeyRange,
  entriesMax: number,
  nowMs: number,
  withValues: boolean,
): number {
  const count = within.count(keys, entriesMax);
  to.units += unitsOfSlots(count < 0 ? entriesMax : count);
  if (count <= 0) return count;
  let bytes = 0;
  for (let slot = within.first(keys, false); slot >= 0; slot = within.next(keys, false)) {
    if (bytes >= SCAN_PAGE_BYTES_MAX) return -1;
    bytes +=
      ENTRY_HEAD_BYTES + keys.keyLength(slot) + (includesValue(keys, slot, withValues) ? keys.valueLength(slot) : 0);
  }
  for (let slot = within.first(keys, false); slot >= 0; slot = within.next(keys, false)) {
    writeEntry(to, keys, slot, nowMs, withValues);
  }
  return count;
}

/**
 * Returns the cursor for slot 0 of a partition in an epoch. It is a hash from 1 to 2³¹, so that adding a slot number
 * cannot overflow a u32.
 */
function firstCursor(partition: number, epoch: number): number {
  return (finish(absorb(absorb(CURSORS_SEED, partition), epoch)) >>> 1) + 1;
}

function staleCursorText(partition: number): string {
  return `the scan cursor is no longer valid, because the primary of partition ${partition} changed or restarted; scan again`;
}

function includesValue(keys: KeyTable, slot: number, withValues: boolean): boolean {
  return withValues && keys.valueLength(slot) <= VALUE_BYTES_IN_PAGE_MAX;
}

/** Writes one entry of a SCND or RNGD reply. */
export function writeEntry(to: ReplyTarget, keys: KeyTable, slot: number, nowMs: number, withValues: boolean): void {
  const { frames } = to;
  const keyLength = keys.keyLength(slot);
  const valueLength = keys.valueLength(slot);
  const included = includesValue(keys, slot, withValues);
  const deadline = keys.deadlineMs(slot);
  frames.u16(keyLength);
  frames.u32(included ? valueLength : codec.VALUE_NOT_INCLUDED);
  frames.u32(keys.epoch(slot));
  frames.u32(keys.operation(slot));
  frames.u48(deadline === 0 ? 0 : Math.max(1, deadline - nowMs));
  frames.reserve(keyLength + (included ? valueLength : 0));
  keys.copyKey(slot, frames.buffer, frames.length);
  frames.length += keyLength;
  if (!included) return;
  keys.copyValue(slot, frames.buffer, frames.length);
  frames.length += valueLength;
}
