/** Encodes the requests that renew (KEEP) and close (CLOS) a session, which share one layout, and decodes their reply. */
import { readU16, writeU16 } from '../../base/bytes.ts';
import { KEEP_COUNT, KEEP_PARTITIONS, KEEP_SESSION } from '../../protocol/client-codec.ts';

export interface KeepReply {
  readonly renewed: ReadonlySet<number>;
  /** The requested partitions that the replying node does not serve. */
  readonly elsewhere: ReadonlySet<number>;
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
export function decodeKeepReply(body: Uint8Array): KeepReply {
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
