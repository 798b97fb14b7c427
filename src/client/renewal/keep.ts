/**
 * Sends the requests that renew (KEEP) and close (CLOS) a session, which share one layout, and decodes their reply
 * (KEPT) (L3).
 */
import { readU16, writeU16 } from '../../base/bytes.ts';
import { KEEP_COUNT, KEEP_PARTITIONS, KEEP_SESSION } from '../../protocol/client-codec.ts';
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

export interface Kept {
  readonly renewed: ReadonlySet<number>;
  /** The requested partitions that the replying node does not serve. */
  readonly elsewhere: ReadonlySet<number>;
}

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
  onReply: (kept: Kept | null) => void,
): void {
  const { ports, session } = dispatcher;
  const deadline = ports.clock.monotonicMs() + timeoutMs;
  const read = (answer: unknown): void => onReply(keptIn(answer as Uint8Array));
  const request = new Operation(opcode, '', null, deadline, read, () => onReply(null));
  request.body = keepBody(session.id, partitions);
  request.link = link;
  request.shape = Shape.raw;
  dispatcher.submit(request);
}

export function keepBody(session: Uint8Array, partitions: readonly number[]): Uint8Array {
  const body = new Uint8Array(KEEP_PARTITIONS + partitions.length * 2);
  body.set(session, KEEP_SESSION);
  writeU16(body, KEEP_COUNT, partitions.length);
  partitions.forEach((partition, index) => {
    writeU16(body, KEEP_PARTITIONS + index * 2, partition);
  });
  return body;
}

/**
 * Decodes a KEPT reply: the list of renewed partitions, followed by an optional list of partitions that the node does
 * not serve.
 */
export function keptIn(body: Uint8Array): Kept {
  const [renewed, end] = decodeList(body, 0);
  const [elsewhere] = decodeList(body, end);
  return { renewed, elsewhere };
}

function decodeList(body: Uint8Array, at: number): [list: Set<number>, end: number] {
  const list = new Set<number>();
  const count = at + 2 > body.length ? 0 : readU16(body, at);
  const end = at + 2 + count * 2;
  for (let next = at + 2; next < end && next + 2 <= body.length; next += 2) list.add(readU16(body, next));
  return [list, end];
}
