/**
 * Lets a client send its first write directly after its ATCH request, so that both entries commit together (R31).
 *
 * A delayed ATCH must not revive an ended session for that write, and a retry must not move the write to a second
 * attachment. Until the client knows its attachment, each ATCH therefore has a *ticket*, which is a log time from
 * before the first attempt. A primary attaches the session only if it cannot have ended since. All attempts thus share
 * one attachment, where R22 deduplicates them.
 *
 * The client adds the time since its login to the ticket, so that a retry does not depend on what happened before the
 * write. Safety relies on no clock, because the issuer rejects a pipelined attempt whose ticket is in its future.
 *
 *   - After an expiry, a close or a restart from the store, the ticket is rejected. The client treats that as a lost
 *     session (R24).
 *   - A replica may not know which sessions have ended, for example before its snapshot. For a retry, the first lease
 *     after the ticket does not matter: an expiry takes longer in log time, and a closing client discards its ticket.
 *   - Only the ticket's issuer accepts the pipelined attempt, because only it remembers a CLOS that overtook the ATCH.
 *     It also rejects an attempt that was delayed by more than the lease, which no attachment would have survived.
 *   - If the ATCH is rejected, the write refers to no attachment and fails without an entry.
 *   - A relay preserves the order of a connection, and the requests of a client with tickets are never forwarded.
 *   - The reply to the ATCH precedes any grant, so a lease still counts from the ATCH (L4). If that reply is late, the
 *     client renews and requests the grant again. Later writes and cancellations wait for the reply (R29, L5).
 */
import { readU32, readU48, writeU32 } from '../../base/bytes.ts';
import * as codec from '../../protocol/client-codec.ts';
import { PENDING_EPOCH, WRITE_ATTACH_EPOCH, WRITE_ATTACH_OPERATION } from '../../protocol/write.ts';
import type { Connection, PendingAttachment } from '../connection/connection.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { shortestLeaseMs } from '../partition/partition-sessions.ts';
import { lacksFollower } from './session-requests.ts';

/** Returns whether the primary may append the ATCH request `body`, whose ticket starts at offset `at`. */
export function acceptsTicket(
  { clusterMap, members }: NodeContext,
  partition: PartitionPrimary,
  body: Uint8Array,
  at: number,
): boolean {
  const { id, epoch, state, lease, primary } = partition;
  const ticketEpoch = readU32(body, at);
  let sinceMs = readU48(body, at + codec.ATTACH_TICKET_TIME);
  const leaseMs = readU32(body, codec.ATTACH_LEASE);
  const session = body.subarray(codec.ATTACH_SESSION);
  const slot = state.attachments.findSession(session, 0);
  if (body.length - at === codec.ATTACH_FIRST_BYTES) {
    // A write that is unlikely to commit stays out of the log, so that its failure is definite.
    if (!lease.holds || lacksFollower(members, primary)) return false;
    const delayMs = partition.logTimeMs() - sinceMs;
    if (slot >= 0 || ticketEpoch !== epoch || delayMs < 0 || delayMs > leaseMs) return false;
    // If the client's clock is fast, a retry may have overtaken this attempt at any time since the login.
    sinceMs -= readU32(body, at + codec.ATTACH_TICKET_BYTES);
  } else sinceMs += shortestLeaseMs(session, leaseMs);
  if (slot >= 0) return !state.attachments.renewals.isEnding(slot);
  const isInHistory = ticketEpoch >= (clusterMap?.partitions[id]?.firstEpoch ?? 0) && ticketEpoch <= epoch;
  return isInHistory && !state.endedSessions.mayHaveEnded(session, sinceMs);
}

/**
 * If the write at `bytes[start]` refers to the connection's pending attachment, stores that attachment's revision in
 * the write and returns it. From then on, R22 protects the write like any other.
 */
export function bindFirstWrite(
  from: Connection,
  partition: number,
  bytes: Uint8Array,
  start: number,
): PendingAttachment | null {
  const pending = from.pendingAttachment;
  if (pending?.partition !== partition || readU32(bytes, start + WRITE_ATTACH_EPOCH) !== PENDING_EPOCH) return null;
  from.pendingAttachment = null;
  writeU32(bytes, start + WRITE_ATTACH_EPOCH, pending.epoch);
  writeU32(bytes, start + WRITE_ATTACH_OPERATION, pending.operation);
  return pending;
}
