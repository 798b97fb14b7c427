/**
 * Ensures that a connection uses only its own client's sessions (L6, R22).
 *
 * All session IDs of a client share a prefix, called the owner. A connection's owner comes from its HELO frame, or else
 * from the first session that it uses. On a link between nodes, an OWNR frame sets the owner before each forwarded
 * request.
 *
 * Attachments are small numbers that recur in many partitions. Without this check, a flipped bit or a routing error
 * could write, lock or unlock on behalf of another client.
 */

import { readI32, readU32 } from '../../base/bytes.ts';
import { OWNER_BYTES } from '../../protocol/hello-codec.ts';
import { WRITE_ATTACH_EPOCH, WRITE_ATTACH_OPERATION } from '../../protocol/write.ts';
import type { Attachments } from '../../replication/attachments.ts';
import { NO_OWNER } from './connection.ts';
import { type ReplyTarget, replyFail } from './reply.ts';

const OWNER_DIGITS = OWNER_BYTES * 2;
const SESSION_TEXT = `the session belongs to another client; all session IDs on a connection must start with the same ${OWNER_BYTES} bytes, which are set by its HELO or its first ATCH, KEEP or CLOS request`;
const ATTACHMENT_TEXT =
  'the write refers to the session attachment of another client; before writing, a connection must identify its client in HELO or with an ATCH or KEEP request';

/**
 * Rejects the request and returns true if `session` (a hex ID) belongs to another client. A connection that has no
 * owner yet takes it from this session.
 */
export function rejectIfForeignSession(from: ReplyTarget, messageId: number, session: string): boolean {
  if (from.owner === NO_OWNER) from.owner = session.slice(0, OWNER_DIGITS);
  if (session.startsWith(from.owner)) return false;
  replyFail(from, messageId, 'KV_BAD_REQUEST', SESSION_TEXT);
  return true;
}

/** Returns the slot of the session attachment that a write request refers to, or −1 if there is no such attachment. */
export function attachmentIn(attachments: Attachments, bytes: Uint8Array, start: number): number {
  const epoch = readU32(bytes, start + WRITE_ATTACH_EPOCH);
  return attachments.find(epoch, readI32(bytes, start + WRITE_ATTACH_OPERATION));
}

/**
 * Rejects the request and returns true if the session attachment belongs to another client. Attachments are identified
 * by small numbers, so a flipped bit or a request sent to the wrong partition can easily match another client's
 * attachment.
 */
export function rejectIfForeignAttachment(
  attachments: Attachments,
  attachment: number,
  from: ReplyTarget,
  messageId: number,
): boolean {
  if (attachment < 0 || attachments.hasSessionPrefix(attachment, from.owner)) return false;
  replyFail(from, messageId, 'KV_NO_SESSION', ATTACHMENT_TEXT);
  return true;
}
