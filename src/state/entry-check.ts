/**
 * Validates the layout of log entries that a backup receives from the primary. An entry is checked before it is
 * appended, because it cannot be rejected once it has been committed.
 */

import { readU16 } from '../base/bytes.ts';
import { recordNameLength } from '../base/history-keys.ts';
import { ATTACH_NAME, ATTACH_NAME_LENGTH } from '../protocol/client-codec.ts';
import { operationOfEntry } from '../protocol/operations.ts';
import { isValidRange } from '../protocol/poll-codec.ts';
import { hasFlag, payloadExcess, uploadIn, WriteFlag } from '../protocol/write.ts';
import { EntryKind } from '../replication/entry-kind.ts';
import * as layout from '../replication/entry-layout.ts';
import { ENTRY_HEAD_BYTES } from '../replication/replication-log.ts';
import { EVICT_DEADLINE_BYTES } from './operations/evict.ts';
import { SAVE_KEY } from './operations/save-version.ts';

const REVISION_BYTES = 8;

/**
 * Returns whether the log entry in `bytes[start, end)` is well formed. The caller must have checked that its header is
 * complete.
 */
export function isEntry(bytes: Uint8Array, start: number, end: number): boolean {
  const body = start + ENTRY_HEAD_BYTES;
  const length = end - body;
  switch (bytes[start]) {
    case EntryKind.commitOnly:
      return true;
    case EntryKind.barrier:
    case EntryKind.detach:
      return length >= REVISION_BYTES;
    case EntryKind.expireKey:
    case EntryKind.endDelay:
      return length > layout.EXPIRE_KEY && hasKey(readU16(bytes, body + layout.EXPIRE_KEY_LENGTH), length);
    case EntryKind.evictKey:
      return (
        length > layout.EXPIRE_KEY &&
        hasKey(readU16(bytes, body + layout.EXPIRE_KEY_LENGTH), length - EVICT_DEADLINE_BYTES)
      );
    case EntryKind.saveVersion:
      return length > SAVE_KEY && recordNameLength(bytes, body + SAVE_KEY, end) > 0;
    case EntryKind.attach:
      return isAttach(bytes, start + layout.ENTRY_REQUEST, end);
    case EntryKind.feed:
      return isFeed(bytes, body, length - layout.FEED_RANGE);
    case EntryKind.cancel:
      return length === layout.CANCEL_BYTES || length >= layout.CANCEL_BY;
    default:
      return isWrite(bytes, start, end);
  }
}

/**
 * Returns whether a log entry is a well-formed client write. Extra trailing bytes are allowed, because a primary of a
 * newer version may have accepted fields that this node does not know.
 */
function isWrite(bytes: Uint8Array, start: number, end: number): boolean {
  const row = operationOfEntry(bytes[start] as number);
  return row !== null && payloadExcess(row, bytes, start + layout.ENTRY_REQUEST, end) >= 0;
}

function isAttach(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start >= ATTACH_NAME && end - start >= ATTACH_NAME + (bytes[start + ATTACH_NAME_LENGTH] as number);
}

function isFeed(bytes: Uint8Array, body: number, restLength: number): boolean {
  const isKnown = bytes[body] === layout.FeedAction.register || bytes[body] === layout.FeedAction.drop;
  const kind = bytes[body + layout.FEED_KIND] as number;
  return isKnown && isValidRange(kind & ~layout.FEED_HAS_OWNER, restLength - layout.feedOwnerBytes(kind));
}

function hasKey(keyLength: number, length: number): boolean {
  return keyLength > 0 && layout.EXPIRE_KEY + keyLength <= length;
}

/**
 * Returns the number of the uploaded large value that a well-formed log entry refers to, or −1 if it refers to none.
 */
export function uploadOfEntry(bytes: Uint8Array, start: number): number {
  if (((operationOfEntry(bytes[start] as number)?.flags ?? 0) & WriteFlag.uploaded) === 0) return -1;
  const request = start + layout.ENTRY_REQUEST;
  return hasFlag(bytes, request, WriteFlag.uploaded) ? uploadIn(bytes, request) : -1;
}
