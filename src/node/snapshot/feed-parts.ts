/**
 * Encodes and restores the feeds in a snapshot (layout.ts). Only their ranges and heads are replicated state, so the
 * receiver starts with empty buffers (C10).
 */
import type { ByteWriter } from '../../base/byte-writer.ts';
import { readU32 } from '../../base/bytes.ts';
import { isValidRange, RANGE_KINDS } from '../../protocol/poll-codec.ts';
import type { FeedTable } from '../watch/feed-table.ts';
import { kindOfId } from '../watch/range-map.ts';
import { FEED_PART_BYTES, Part } from './layout.ts';
import { expect } from './malformed.ts';

/** Writes the feeds in order of their kinds. A restored table retains that order, although its feeds get other IDs. */
export function writeFeeds(writer: ByteWriter, feeds: FeedTable): void {
  for (let kind = 0; kind < RANGE_KINDS; kind += 1) writeFeedsOfKind(writer, feeds, kind);
}

function writeFeedsOfKind(writer: ByteWriter, feeds: FeedTable, kind: number): void {
  for (let id = 0; id < feeds.capacity; id += 1) {
    const feed = feeds.at(id);
    if (feed === null || kindOfId(id) !== kind) continue;
    const range = feeds.rangeOf(feed);
    writer.u8(Part.feed);
    writer.u32(FEED_PART_BYTES + range.length);
    writer.u8(kind);
    writer.u32(feed.headEpoch);
    writer.u32(feed.headOperation);
    writer.bytes(range);
  }
}

/** @throws KeyvalError KV_BAD_FRAME if the part `bytes[start, end)` is invalid. */
export function restoreFeed(feeds: FeedTable, bytes: Uint8Array, start: number, end: number): void {
  const rangeStart = start + FEED_PART_BYTES;
  const kind = bytes[start] as number;
  expect(isValidRange(kind, end - rangeStart), 'a feed has an invalid range');
  expect(feeds.find(kind, bytes, rangeStart, end) === null, 'duplicate feed');
  feeds.add(kind, bytes, rangeStart, end, readU32(bytes, start + 1), readU32(bytes, start + 5));
}
