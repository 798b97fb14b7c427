/** Sends the requests that renew (KEEP) and close (CLOS) a session (L3). */
import { decodeKeepReply, type KeepReply, keepBody } from '../connection/keep-codec.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { Shape } from '../connection/reply-decoders.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { Operation } from '../requests/operation.ts';

/**
 * How many times per lease the client checks whether a renewal is due. An unacknowledged renewal is sent again at the
 * next check, in case its reply is lost or slow. Each reply extends the lease from the time when its own request was
 * sent (L4).
 */
export const CHECKS_PER_LEASE = 12;

export interface KeepRequest {
  /** The opcode: KEEP to renew the session, or CLOS to close it. */
  readonly opcode: number;
  readonly link: NodeLink;
  readonly partitions: readonly number[];
  readonly timeoutMs: number;
}

/**
 * Sends a session renewal or close request to one node. The callback receives the decoded reply, or null if the request
 * failed.
 */
export function sendSessionRequest(
  dispatcher: Dispatcher,
  { opcode, link, partitions, timeoutMs }: KeepRequest,
  onReply: (keepReply: KeepReply | null) => void,
): void {
  const { ports, session } = dispatcher;
  const deadline = ports.clock.monotonicMs() + timeoutMs;
  const read = (reply: unknown): void => onReply(decodeKeepReply(reply as Uint8Array));
  const request = new Operation(opcode, '', null, deadline, read, () => onReply(null));
  request.body = keepBody(session.id, partitions);
  request.link = link;
  request.shape = Shape.raw;
  dispatcher.submit(request);
}

/**
 * Returns true if an unrenewed partition has lost the session: the replying node serves the partition and is still its
 * primary.
 */
export function isSessionLost({ router }: Dispatcher, partition: number, link: NodeLink, reply: KeepReply): boolean {
  return !reply.elsewhere.has(partition) && router.linkOf(partition) === link;
}
