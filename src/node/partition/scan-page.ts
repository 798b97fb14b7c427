/** One page of a scan: committed entries of one partition, from a cursor on, in the order of their slots. */
import { readU16, readU32, writeU32 } from '../../base/bytes.ts';
import { absorb, finish } from '../../base/mix.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import * as codec from '../../protocol/client-codec.ts';
import { SCAN_PAGE_BYTES_MAX, SCAN_PAGE_ENTRIES_MAX, SCAN_PAGE_SLOTS_MAX } from '../../protocol/limits.ts';
import { SCND } from '../../protocol/opcode.ts';
import { unitsOfSlots } from '../connection/fair-share.ts';
import { type ReplyTarget, replyFail } from '../connection/reply.ts';

/** A value larger than this is fetched by a get of its own. */
const VALUE_BYTES_IN_PAGE_MAX = 64 * 1024;

/** The golden ratio. */
const CURSORS_SEED = 0x9e3779b9;

/**
 * Slots do not move, so a key that is there during the whole scan is seen exactly once; one that comes or goes meanwhile may
 * be seen or not. But only this table has its keys in these slots: a cursor that another primary gave, or this node in
 * another epoch, is refused. So it is the slot number, counted from a place of the epoch's own.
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
  if (first < 0 || first >= keys.capacity) return replyFail(to, messageId, 'KV_NOT_FOUND', foreignText(partition));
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

/** From 1 to 2³¹, so that a slot number can be added. No two epochs have the same epoch, whatever cluster they are of. */
function firstCursor(partition: number, epoch: number): number {
  return (finish(absorb(absorb(CURSORS_SEED, partition), epoch)) >>> 1) + 1;
}

function foreignText(partition: number): string {
  return `the scan cannot go on: partition ${partition} has another primary than before, or was restarted; scan again`;
}

function writeEntry(to: ReplyTarget, keys: KeyTable, slot: number, nowMs: number, withValues: boolean): void {
  const { frames } = to;
  const keyLength = keys.keyLength(slot);
  const valueLength = keys.valueLength(slot);
  const included = withValues && valueLength <= VALUE_BYTES_IN_PAGE_MAX;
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
