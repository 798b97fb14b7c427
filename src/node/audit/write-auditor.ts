/**
 * Adds the writes of native clients, and the locks that they steal, to the audit trail. Both are logged after the
 * permission check. The client's own node logs a forwarded request, because it knows the user.
 */

import { hashBytes, readU32 } from '../../base/bytes.ts';
import { hashSlot, partitionShift } from '../../base/hash-slot.ts';
import { shortenForAudit } from '../../protocol/announcement.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOf, writesKey } from '../../protocol/operations.ts';
import { changesKey } from '../../protocol/request-keys.ts';
import { keyEndOf, WRITE_KEY, WRITE_SEQUENCE } from '../../protocol/write.ts';
import type { Connection, FrameHandler } from '../connection/connection.ts';
import type { NodeContext } from '../context.ts';
import type { Actor, AuditTrail } from './audit-trail.ts';

type RecentWrites = Map<number, { readonly id: string; readonly atMs: number }>;

/**
 * The time within which a write with the same sequence number counts as a retry. It is limited because the sequence
 * numbers restart when a session is attached again.
 */
const RETRY_MS = 5000;
/** The size of the table of recent writes. After a collision, a retry has a second line. */
const RECENT_SLOTS = 4096;
/** The names of the operations whose `feature` is a phrase. */
const NAMES: Readonly<Record<string, string>> = {
  ATOM: 'transaction',
  PUTS: 'put',
  RATE: 'rate-limit',
  RSRV: 'rate-limit',
};

/** Returns a handler that audits writes and passes all frames on, or `requests` itself if no prefix is audited. */
export function withWriteAudit(context: NodeContext, requests: FrameHandler): FrameHandler {
  if (!context.audit.hasPrefixes) return requests;
  const recent: RecentWrites = new Map();
  return {
    frame(connection) {
      auditFrame(context, recent, connection);
      requests.frame(connection);
    },
    badLength: (connection, length) => requests.badLength(connection, length),
    closed: (connection, error) => requests.closed(connection, error),
  };
}

/** Logs a request to steal a lock. A deferred request returns as a copy of its frame, and is not logged again. */
export function auditSteal(
  context: NodeContext,
  from: Connection,
  bytes: Uint8Array,
  keyStart: number,
  keyEnd: number,
): void {
  if (from.actor && bytes === from.decoder.buffer && !isRedirected(context, from, keyStart, keyEnd))
    context.audit.record('steal', from.actor, 'steal-lock', bytes.subarray(keyStart, keyEnd));
}

/** Returns true if the client will have to send its request for this key again, to another node. */
function isRedirected(context: NodeContext, from: Connection, keyStart: number, keyEnd: number): boolean {
  const partition = hashSlot(from.decoder.buffer, keyStart, keyEnd) >>> partitionShift(context.partitionCount);
  return from.routes && !context.primaries[partition] && !context.elected.has(partition);
}

function auditFrame(context: NodeContext, recent: RecentWrites, from: Connection): void {
  const { audit } = context;
  const { actor } = from;
  const { opcode, buffer, bodyStart, bodyEnd } = from.decoder;
  const row = operationOf(opcode);
  const keyStart = bodyStart + WRITE_KEY;
  if (actor === null || row === null || row.payload === null || keyStart > bodyEnd) return;
  const keyEnd = keyEndOf(buffer, bodyStart);
  if (keyEnd > bodyEnd || !writesKey(row, buffer, bodyStart) || isRedirected(context, from, keyStart, keyEnd)) return;
  if (row.keys === null) return auditKey(audit, recent, from, row, keyStart, keyEnd);
  for (const key = row.keys.keysIn(buffer, keyEnd, bodyEnd); key.next();)
    if (changesKey(key)) auditKey(audit, recent, from, row, key.keyStart, key.keyEnd);
}

/**
 * Logs one key of the current frame, unless it is a retry, which has the sequence number of its first attempt (R22).
 */
function auditKey(
  audit: AuditTrail,
  recent: RecentWrites,
  from: Connection,
  row: OperationRow,
  start: number,
  end: number,
): void {
  const { buffer, bodyStart } = from.decoder;
  if (!audit.covers(buffer, start, end)) return;
  const sequence = readU32(buffer, bodyStart + WRITE_SEQUENCE);
  const hash = hashBytes(buffer, start, end);
  const slot = ((hash + sequence + from.id) >>> 0) % RECENT_SLOTS;
  const id = `${from.id} ${sequence} ${row.name} ${hash} ${shortenForAudit(buffer.subarray(start, end))}`;
  const known = recent.get(slot);
  if (known?.id === id && from.heardAtMs - known.atMs < RETRY_MS) return;
  recent.set(slot, { id, atMs: from.heardAtMs });
  audit.recordWrite(from.actor as Actor, NAMES[row.name] ?? row.feature, buffer, start, end);
}
