/**
 * Handles the requests that renew (KEEP) and close (CLOS) a session. One request covers all partitions to which the
 * session is attached on this node (L3).
 */

import { hexOf, readU16, writeU32 } from '../../base/bytes.ts';
import { NumberSet } from '../../base/number-set.ts';
import { NO_USER } from '../../base/shares.ts';
import * as codec from '../../protocol/client-codec.ts';
import type { Primary } from '../../replication/primary.ts';
import type { Connection } from '../connection/connection.ts';
import { type ReplyTarget, replyFail } from '../connection/reply.ts';
import { rejectIfForeignSession } from '../connection/session-ownership.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { type RenewalReplies, type SessionReply, sendSessionReply } from '../partition/renewal-replies.ts';

/** The maximum number of sessions per connection. A typical client needs only a few. */
export const SESSIONS_PER_CONNECTION_MAX = 1000;
/** The cost of attaching a session, in the work units that fair-share.ts uses to schedule connections. */
const ATTACH_UNITS = 4;
const TOO_MANY_TEXT = `this connection has reached the limit of ${SESSIONS_PER_CONNECTION_MAX} sessions; close some (CLOS) or open another connection`;

const utf8 = new TextDecoder();

/**
 * Returns the body of a client's ATCH request with the ID of its user appended, so that the session counts for that user
 * on every replica. Returns the body unchanged if there is no user.
 */
export function withUser({ access }: NodeContext, from: Connection, body: Uint8Array): Uint8Array {
  if (!access.hasUsers || from.peer >= 0) return body;
  const user = access.userIdOf(from.user, utf8.decode(body.subarray(codec.ATTACH_NAME)));
  if (user === NO_USER) return body;
  const extended = new Uint8Array(body.length + codec.ATTACH_USER_BYTES);
  extended.set(body);
  writeU32(extended, body.length, user);
  return extended;
}

/**
 * Registers an attaching session with its connection. Replies with an error and returns true if the session belongs to
 * another client or the connection has too many sessions.
 */
export function rejectIfSessionDenied(
  from: Connection,
  messageId: number,
  partition: number,
  bytes: Uint8Array,
  sessionStart: number,
): boolean {
  from.units += ATTACH_UNITS;
  const session = sessionIn(bytes, sessionStart);
  if (rejectIfForeignSession(from, messageId, session)) return true;
  if (tryCountSession(from, session, partition)) return false;
  replyFail(from, messageId, 'KV_OVERLOADED', TOO_MANY_TEXT);
  return true;
}

/**
 * Records that a connection's session is attached to a partition. Returns false if the connection has too many
 * sessions.
 */
function tryCountSession(from: Connection, session: string, partition: number): boolean {
  if (from.peer >= 0) return true; // The forwarding node has already counted the session.
  from.sessions ??= new Map();
  const { sessions } = from;
  let partitions = sessions.get(session);
  if (partitions === undefined) {
    if (sessions.size >= SESSIONS_PER_CONNECTION_MAX) return false;
    partitions = new NumberSet();
    sessions.set(session, partitions);
  }
  partitions.add(partition);
  return true;
}

/**
 * Records that a session has left a partition. After its last partition, it no longer counts against the connection's
 * limit.
 */
function forgetSession(from: Connection, session: string, partition: number): void {
  const partitions = from.sessions?.get(session);
  if (partitions?.delete(partition) && partitions.size === 0) from.sessions?.delete(session);
}

/** Returns true if a follower that must acknowledge every write is not connected. */
export function lacksFollower(members: NodeContext['members'], { followers }: Primary): boolean {
  return followers.some(({ member, mustHold }) => mustHold && members.anyPeerOf(member)?.state !== 'up');
}

type Primaries = readonly (PartitionPrimary | null)[];

/**
 * Renews a session's lease in each requested partition (L3). The reply lists the partitions that were renewed and those
 * that this node does not serve. A primary renews sessions only under its own lease or after a confirmation, because
 * its successor restarts every session's lease.
 *
 * An unknown session is reported as such only where a client could attach it now. Clients use this to find out whether
 * a partition accepts requests (R28).
 */
export function keepAlive(
  { primaries, members, stopping }: Pick<NodeContext, 'primaries' | 'members' | 'stopping'>,
  renewals: RenewalReplies,
  to: ReplyTarget,
  messageId: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): void {
  const serves = (primary: PartitionPrimary): boolean => primary.acceptsRenewals && primary.lease.isInContact;
  const commits = (primary: PartitionPrimary): boolean =>
    primary.writable && !stopping && !lacksFollower(members, primary.primary);
  const unconfirmed: PartitionPrimary[] = [];
  let leaseMs = 0;
  const reply = actPerPartition(primaries, to, messageId, bytes, start, end, serves, (primary, id) => {
    if (!primary.sessions.renew(id, to.id)) return commits(primary) ? false : null;
    if (primary.lease.holds) return true;
    unconfirmed.push(primary);
    leaseMs = primary.sessions.leaseMsOf(id);
    return null;
  });
  // The wait must leave the client enough of its lease in the partitions that needed no confirmation.
  if (reply !== undefined) renewals.send(reply, unconfirmed, reply.succeeded.length > 0 ? leaseMs / 3 : leaseMs);
}

/**
 * Detaches a session from each requested partition, which releases its locks and cancels its waits. The reply lists the
 * partitions that it has left.
 */
export function leave(
  primaries: Primaries,
  to: Connection,
  messageId: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): void {
  const serves = (primary: PartitionPrimary): boolean => primary.primary.serving;
  const reply = actPerPartition(primaries, to, messageId, bytes, start, end, serves, (primary, id, session) => {
    const leaves = primary.sessions.leave(id);
    if (leaves) forgetSession(to, session, primary.id);
    return leaves;
  });
  if (reply !== undefined) sendSessionReply(reply);
}

/**
 * Returns the reply to a session request, or undefined after rejecting it. `act` returns whether the session exists in
 * a partition, or null to list the partition as not served.
 */
function actPerPartition(
  primaries: Primaries,
  to: ReplyTarget,
  messageId: number,
  bytes: Uint8Array,
  start: number,
  end: number,
  serves: (primary: PartitionPrimary) => boolean,
  act: (primary: PartitionPrimary, id: Uint8Array, session: string) => boolean | null,
): SessionReply | undefined {
  const isTruncated = end - start < codec.KEEP_PARTITIONS;
  const count = isTruncated ? 0 : readU16(bytes, start + codec.KEEP_COUNT);
  const hasValidLength = end - start === codec.KEEP_PARTITIONS + count * 2;
  // A client may still list the partitions of a previous cluster, which had more. A node that has not joined a cluster
  // must reject every list, because clients take a partition that the reply omits as served (R28).
  let known = 0;
  for (let at = start + codec.KEEP_PARTITIONS; hasValidLength && at < end; at += 2)
    if (primaries.length === 0 || readU16(bytes, at) < primaries.length) known += 1;
  if (!hasValidLength || known > primaries.length) {
    return void replyFail(to, messageId, 'KV_BAD_REQUEST', 'malformed KEEP or CLOS request');
  }
  const session = sessionIn(bytes, start + codec.KEEP_SESSION);
  const id = bytes.subarray(start + codec.KEEP_SESSION, start + codec.KEEP_SESSION + codec.SESSION_BYTES);
  if (rejectIfForeignSession(to, messageId, session)) return undefined;
  const succeeded: number[] = [];
  const elsewhere: number[] = [];
  for (let index = 0; index < count; index += 1) {
    const partition = readU16(bytes, start + codec.KEEP_PARTITIONS + index * 2);
    const primary = primaries[partition] ?? null;
    // A primary that is not serving yet may have unapplied entries, so it cannot determine whether the session exists.
    const exists = primary !== null && serves(primary) ? act(primary, id, session) : null;
    if (exists) succeeded.push(partition);
    else if (exists === null && partition < primaries.length) elsewhere.push(partition);
  }
  return { to, messageId, succeeded, elsewhere };
}

function sessionIn(bytes: Uint8Array, start: number): string {
  return hexOf(bytes, start, start + codec.SESSION_BYTES);
}
