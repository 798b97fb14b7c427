/**
 * Encodes and restores the feeds in a snapshot (layout.ts). Only their ranges, owners and heads are replicated state,
 * so the receiver starts with empty buffers (C10).
 */
import type { ByteWriter } from '../../base/byte-writer.ts';
import { readU32 } from '../../base/bytes.ts';
import { NO_USER } from '../../base/shares.ts';
import { isValidRange, RANGE_KINDS } from '../../protocol/poll-codec.ts';
import { FEED_HAS_OWNER, feedOwnerBytes } from '../../replication/entry-layout.ts';
import type { FeedTable } from '../feeds/feed-table.ts';
import { expect, FEED_PART_BYTES, Part } from './layout.ts';

/** Writes the feeds in order of their kinds. A restored table retains that order, although its feeds get other IDs. */
export function writeFeeds(writer: ByteWriter, feeds: FeedTable): void {
  for (let kind = 0; kind < RANGE_KINDS; kind += 1) writeFeedsOfKind(writer, feeds, kind);
}

function writeFeedsOfKind(writer: ByteWriter, feeds: FeedTable, kind: number): void {
  for (let id = kind; id < feeds.capacity; id += RANGE_KINDS) {
    const feed = feeds.at(id);
    if (feed === null) continue;
    const range = feeds.rangeOf(feed);
    const kindByte = feed.owner === NO_USER ? kind : kind | FEED_HAS_OWNER;
    writer.u8(Part.feed);
    writer.u32(FEED_PART_BYTES + feedOwnerBytes(kindByte) + range.length);
    writer.u8(kindByte);
    writer.u32(feed.headEpoch);
    writer.u32(feed.headOperation);
    if (feed.owner !== NO_USER) writer.u32(feed.owner);
    writer.bytes(range);
  }
}

/** @throws KeyvalError KV_BAD_FRAME if the part `bytes[start, end)` is invalid. */
export function restoreFeed(feeds: FeedTable, bytes: Uint8Array, start: number, end: number): void {
  const ownerAt = start + FEED_PART_BYTES;
  const rangeStart = ownerAt + feedOwnerBytes(bytes[start] as number);
  const kind = (bytes[start] as number) & ~FEED_HAS_OWNER;
  expect(isValidRange(kind, end - rangeStart), 'a feed has an invalid range');
  expect(feeds.find(kind, bytes, rangeStart, end) === null, 'duplicate feed');
  const owner = rangeStart === ownerAt ? NO_USER : readU32(bytes, ownerAt);
  feeds.add(kind, bytes, rangeStart, end, readU32(bytes, start + 1), readU32(bytes, start + 5), owner);
}
