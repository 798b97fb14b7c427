/** A client of a scripted node that sends raw frames, and decodes the replies as docs/internals/protocol.md describes. */
import { codeOfWire } from '../../../src/errors.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import * as bodies from '../../helpers/bodies.ts';
import { decodeChunks } from '../../helpers/decode.ts';
import { nextMessageId, nextSession, partitionOf, type SessionWrite } from '../../helpers/raw-session.ts';
import type { ScriptedConnection, ScriptedNode } from '../../helpers/scripted-node.ts';

const TURNS_MAX = 10_000;

export interface Reply {
  /** The error code of a FAIL, or the opcode of any other frame. */
  readonly kind: string;
  readonly messageId: number;
  readonly body: Buffer;
}

export class ScriptedClient {
  readonly connection: ScriptedConnection;
  readonly #node: ScriptedNode;
  readonly #session: Buffer = nextSession();
  readonly #attachments: Map<number, bigint> = new Map();
  #sequence = 0;

  constructor(node: ScriptedNode) {
    this.#node = node;
    this.connection = node.connect();
    this.connection.send(bodies.frame('HELO', 0, bodies.hello({ version: PROTOCOL_VERSION })));
  }

  /** Sends frames, runs event-loop turns until the node has read them all, and returns the replies so far. */
  send(...frames: readonly Uint8Array[]): Reply[] {
    const first = this.connection.send(Buffer.concat(frames));
    for (let turn = 0; turn < TURNS_MAX && this.connection.channel.paused; turn += 1) this.#node.advance(0);
    this.#node.advance(0);
    return [...repliesIn(first), ...this.take()];
  }

  /** Returns the replies that have arrived since the last call. */
  take(): Reply[] {
    return repliesIn(this.connection.received());
  }

  /** Sends a request and returns its reply. Replies to other requests are discarded. */
  request(opcode: string, body: Uint8Array): Reply {
    const id = nextMessageId();
    let replies = this.send(bodies.frame(opcode, id, body));
    for (let turn = 0; turn < TURNS_MAX; turn += 1) {
      const reply = replies.find(({ messageId }) => messageId === id);
      if (reply !== undefined) return reply;
      this.#node.advance(0);
      replies = this.take();
    }
    throw new Error(`${opcode} received no reply`);
  }

  /** Sends a write with the next sequence number, after attaching the session if necessary. */
  write(opcode: string, parts: SessionWrite): Reply {
    const partition = partitionOf(parts.key, this.#node.node.context.partitionCount);
    const attach = bodies.attach({ partition, session: this.#session, leaseMs: 60_000 });
    const attachment = this.#attachments.get(partition) ?? this.request('ATCH', attach).body.readBigUInt64BE(1);
    this.#attachments.set(partition, attachment);
    this.#sequence += 1;
    return this.request(opcode, bodies.write({ attachment, sequence: this.#sequence, ...parts }));
  }
}

function repliesIn(bytes: Uint8Array): Reply[] {
  return decodeChunks([bytes]).map((frame) => {
    const body = Buffer.from(frame.body);
    const kind = frame.opcode === 'FAIL' ? codeOfWire(body.readUInt16BE(0)) : frame.opcode;
    return { kind, messageId: frame.messageId, body };
  });
}

export interface Section {
  readonly partition: number;
  readonly status: number;
  readonly head: bigint;
  readonly batches: { readonly revision: bigint; readonly events: Buffer }[];
}

/** Returns the sections of a PLLD reply. */
export function sectionsIn({ kind, body }: Reply): Section[] {
  if (kind !== 'PLLD') throw new Error(`expected PLLD, got ${kind}`);
  const sections: Section[] = [];
  for (let at = 4; at < body.length;) {
    const [partition, status, head] = [body.readUInt16BE(at), body.readUInt8(at + 2), body.readBigUInt64BE(at + 3)];
    const end = at + 15 + body.readUInt32BE(at + 11);
    const batches: Section['batches'] = [];
    for (at += 15; at < end; at += 12 + body.readUInt32BE(at + 8)) {
      const events = body.subarray(at + 12, at + 12 + body.readUInt32BE(at + 8));
      batches.push({ revision: body.readBigUInt64BE(at), events });
    }
    sections.push({ partition, status, head, batches });
  }
  return sections;
}

/** Returns a key that starts with `prefix` and belongs to the given one of four partitions. */
export function keyIn(partition: number, prefix: string): string {
  for (let number = 0; ; number += 1) if (partitionOf(prefix + number, 4) === partition) return prefix + number;
}
