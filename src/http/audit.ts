/** Adds HTTP requests to the audit trail. The nodes that execute them see only the gateway's internal clients. */
import type { Actor } from '../node/audit/audit-trail.ts';
import type { Call } from './call.ts';

export function actorOf({ caller, exchange }: Call): Actor {
  const client = exchange.header('user-agent') ?? '';
  return { user: caller, address: exchange.connection.remoteAddress, protocol: 'http', client };
}

export function auditAction(call: Call, action: string, target: string | Uint8Array): void {
  call.node.context.audit.record('gateway', actorOf(call), action, target);
}

/** Logs a write if its key has an audited prefix. */
export function auditWrite(call: Call, operation: string, key: Uint8Array): void {
  const { audit } = call.node.context;
  if (audit.hasPrefixes) audit.recordWrite(actorOf(call), operation, key);
}
