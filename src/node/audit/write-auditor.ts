/**
 * Adds the writes of native clients to the audit trail. It is installed between the permission check and the request
 * handler, and only with `--audit-prefix`. The client's own node logs a forwarded write, because it knows the user.
 */
import { hashSlot, partitionShift } from '../../base/hash-slot.ts';
import { operationOf, writesKey } from '../../protocol/operations.ts';
import { changesKey } from '../../protocol/request-keys.ts';
import { keyEndOf, WRITE_KEY } from '../../protocol/write.ts';
import type { Connection, FrameHandler } from '../connection/connection.ts';
import type { NodeContext } from '../context.ts';

/** The names of the operations whose `feature` is a phrase. */
const NAMES: Readonly<Record<string, string>> = { ATOM: 'transaction', PUTS: 'put', RATE: 'rate-limit' };

/** Returns a handler that audits writes and passes all frames on, or `requests` itself if no prefix is audited. */
export function withWriteAudit(context: NodeContext, requests: FrameHandler): FrameHandler {
  if (!context.audit.hasPrefixes) return requests;
  return {
    frame(connection) {
      auditFrame(context, connection);
      requests.frame(connection);
    },
    badLength: (connection, length) => requests.badLength(connection, length),
    closed: (connection, error) => requests.closed(connection, error),
  };
}

function auditFrame({ audit, primaries, elected, partitionCount }: NodeContext, from: Connection): void {
  const { actor } = from;
  const { opcode, buffer, bodyStart, bodyEnd } = from.decoder;
  const row = operationOf(opcode);
  const keyStart = bodyStart + WRITE_KEY;
  if (actor === null || row === null || row.payload === null || keyStart > bodyEnd) return;
  const keyEnd = keyEndOf(buffer, bodyStart);
  if (keyEnd > bodyEnd || !writesKey(row, buffer, bodyStart)) return;
  const partition = hashSlot(buffer, keyStart, keyEnd) >>> partitionShift(partitionCount);
  // A client that is redirected sends its write again.
  if (from.routes && !primaries[partition] && !elected.has(partition)) return;
  const operation = NAMES[row.name] ?? row.feature;
  if (row.keys === null) return audit.recordWrite(actor, operation, buffer, keyStart, keyEnd);
  for (const key = row.keys.keysIn(buffer, keyEnd, bodyEnd); key.next(); )
    if (changesKey(key)) audit.recordWrite(actor, operation, buffer, key.keyStart, key.keyEnd);
}
