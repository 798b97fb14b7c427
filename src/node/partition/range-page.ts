/**
 * Encodes one page of a range: the committed keys of several partitions, merged in byte order. The node keeps no state
 * between pages, because the client resumes with a narrower range.
 *
 * Only the first partition may make a request wait, and the others are skipped unless they are readable immediately.
 * The rules for leases, expiry and the store thus need no variant for several partitions.
 */
import { readU16, writeU16 } from '../../base/bytes.ts';
import { isRecordName } from '../../base/history-keys.ts';
import { KeyRange, RangeMerge } from '../../keyspace/key-range.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { VALUE_NOT_INCLUDED } from '../../protocol/client-codec.ts';
import { SCAN_PAGE_BYTES_MAX } from '../../protocol/limits.ts';
import { RNGD } from '../../protocol/opcode.ts';
import * as codec from '../../protocol/range-codec.ts';
import { unitsOf } from '../connection/fair-share.ts';
import type { ReplyTarget } from '../connection/reply.ts';

/** The largest value that is included in a page. The client fetches larger values with a separate get. */
const VALUE_BYTES_IN_PAGE_MAX = 64 * 1024;

interface RangePartition {
  readonly state: { readonly keys: KeyTable };
  readonly reads: { canListNow(to: ReplyTarget, flags: number, range: KeyRange): boolean };
  logTimeMs(): number;
}

const range = new KeyRange();
const merge = new RangeMerge();

/** Returns the range of the valid RNGE request at `body[start]`. It is valid until the next call. */
export function requestedRange(body: Uint8Array, start: number): KeyRange {
  range.setPrefix(body, start + codec.RANGE_PREFIX, codec.rangeFromAt(body, start));
  range.limitFrom(body, codec.rangeFromAt(body, start), codec.rangeToAt(body, start));
  range.limitTo(body, codec.rangeToAt(body, start), codec.rangePartitionsAt(body, start));
  return range;
}

/**
 * Writes the reply to the valid RNGE request in `body[start, end)`. The caller must have checked that the request's
 * first partition may be read.
 */
export function writeRangePage(
  to: ReplyTarget,
  messageId: number,
  primaries: readonly (RangePartition | null)[],
  body: Uint8Array,
  start: number,
  end: number,
): void {
  if (to.closed) return;
  const { frames } = to;
  const flags = body[start + codec.RANGE_FLAGS] as number;
  const partitionsAt = codec.rangePartitionsAt(body, start);
  merge.begin(requestedRange(body, start), (flags & codec.RangeFlag.reverse) !== 0);

  frames.begin(RNGD, messageId);
  const headAt = frames.length;
  frames.u8(0);
  frames.u32(0);
  let skipped = 0;
  for (let at = partitionsAt; at < end; at += 2) {
    const id = readU16(body, at);
    const primary = primaries[id] ?? null;
    if (primary !== null && (at === partitionsAt || primary.reads.canListNow(to, flags, range))) {
      merge.add(primary.state.keys, id);
    } else {
      frames.u16(id);
      skipped += 1;
    }
  }

  const entriesMax = readU16(body, start + codec.RANGE_ENTRIES_MAX);
  const withValues = (flags & codec.RangeFlag.values) !== 0;
  const isOnlyRecords =
    to.user?.may('read', body, start + codec.RANGE_PREFIX, codec.rangeFromAt(body, start)) === false;
  let count = 0;
  for (; !merge.isDone && count < entriesMax && frames.frameBytes < SCAN_PAGE_BYTES_MAX; merge.advance()) {
    if (isOnlyRecords && !isRecord(merge.keys, merge.slot)) {
      to.units += 1;
      continue;
    }
    writeEntry(to, merge.keys, merge.slot, (primaries[merge.source] as RangePartition).logTimeMs(), withValues);
    count += 1;
  }
  frames.buffer[headAt + codec.RANGED_FLAGS] = merge.isDone ? 0 : codec.RangedFlag.more;
  writeU16(frames.buffer, headAt + codec.RANGED_COUNT, count);
  writeU16(frames.buffer, headAt + codec.RANGED_SKIPPED_COUNT, skipped);
  frames.end();
  merge.end();
  // Every partition costs a search, which compares keys that can be as long as the bounds. Merging and
  // encoding two entries takes about as long as a small request.
  to.units += readU16(body, start + codec.RANGE_PARTITION_COUNT) * unitsOf(partitionsAt - start) + (count >>> 1);
}

function writeEntry(to: ReplyTarget, keys: KeyTable, slot: number, nowMs: number, withValues: boolean): void {
  const { frames } = to;
  const keyLength = keys.keyLength(slot);
  const valueLength = keys.valueLength(slot);
  const included = withValues && valueLength <= VALUE_BYTES_IN_PAGE_MAX;
  const deadline = keys.deadlineMs(slot);
  frames.u16(keyLength);
  frames.u32(included ? valueLength : VALUE_NOT_INCLUDED);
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

function isRecord(keys: KeyTable, slot: number): boolean {
  const start = keys.keyOffset(slot);
  return isRecordName(keys.keyChunk(slot), start, start + keys.keyLength(slot));
}
