/**
 * Encodes and restores the feeds in a snapshot (layout.ts). Only their ranges and heads are replicated state, so the
 * receiver starts with empty buffers (C10).
 */
import type { ByteWriter } from '../../base/byte-writer.ts';
import { readU32 } from '../../base/bytes.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import type { FeedTable } from '../watch/feed-table.ts';
import { isPrefixId } from '../watch/range-map.ts';
import { FEED_PART_BYTES, Part } from './layout.ts';
import { expect } from './malformed.ts';

/** Writes the keys and then the prefixes. A restored table retains that order, although its feeds get other IDs. */
export function writeFeeds(writer: ByteWriter, feeds: FeedTable): void {
  writeFeedsOfKind(writer, feeds, false);
  writeFeedsOfKind(writer, feeds, true);
}

function writeFeedsOfKind(writer: ByteWriter, feeds: FeedTable, isPrefix: boolean): void {
  for (let id = 0; id < feeds.capacity; id += 1) {
    const feed = feeds.at(id);
    if (feed === null || isPrefixId(id) !== isPrefix) continue;
    const range = feeds.rangeOf(feed);
    writer.u8(Part.feed);
    writer.u32(FEED_PART_BYTES + range.length);
    writer.u8(isPrefix ? 1 : 0);
    writer.u32(feed.headEpoch);
    writer.u32(feed.headOperation);
    writer.bytes(range);
  }
}

/** @throws KeyvalError KV_BAD_FRAME if the part `bytes[start, end)` is invalid. */
export function restoreFeed(feeds: FeedTable, bytes: Uint8Array, start: number, end: number): void {
  const rangeStart = start + FEED_PART_BYTES;
  const isPrefix = bytes[start] === 1;
  expect(end - rangeStart >= (isPrefix ? 0 : 1) && end - rangeStart <= KEY_BYTES_MAX, 'a feed has an invalid range');
  expect(feeds.find(isPrefix, bytes, rangeStart, end) === null, 'duplicate feed');
  feeds.add(isPrefix, bytes, rangeStart, end, readU32(bytes, start + 1), readU32(bytes, start + 5));
}
