/**
 * Forwards requests to a partition's primary for clients that do not route requests themselves. Each request is sent on
 * the control link with a new message id, preceded by an OWNR frame that identifies the client's sessions. The reply is
 * passed back with the client's original message id.
 *
 *   client ── id 7 ──► this node ── OWNR, id n ──► primary        n ↔ (client, 7)
 */

import { readU16 } from '../../base/bytes.ts';
import { Shares } from '../../base/shares.ts';
import { codeOfWire } from '../../errors.ts';
import { FAIL_CODE, FAIL_TEXT, MOVED_FLAGS, MovedFlag } from '../../protocol/client-codec.ts';
import { writeHex } from '../../protocol/control-codec.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { FAIL, MOVD, OWNR, WAIT } from '../../protocol/opcode.ts';
import { operationOf } from '../../protocol/operations.ts';
import { NO_OWNER } from '../connection/connection.ts';
import { type ReplyTarget, replyFail } from '../connection/reply.ts';

/**
 * The maximum number of forwarded requests in flight, in total and per client. Further requests are rejected with
 * KV_OVERLOADED.
 */
export const FORWARDS_MAX = 65_536;
export const FORWARDS_PER_CALLER_MAX = 16_384;
/**
 * The backlog of forwarded requests at which the node counts as congested. A larger backlog would only delay
 * replication and heartbeats on the same links.
 */
export const FORWARDS_CONGESTED = 256;
/** The fair-share cost of forwarding a request, for the work of its primary and the relay of its reply. */
const FORWARD_UNITS = 3;

const utf8 = new TextDecoder();

export interface ForwardingCaller extends ReplyTarget {
  /** The number of this client's forwarded requests that are in flight. */
  forwards: number;
  readonly userId: number;
}

export class Forwarder {
  readonly #callers: (ForwardingCaller | null)[] = [];
  readonly #messageIds: number[] = [];
  readonly #members: number[] = [];
  readonly #opcodes: number[] = [];
  readonly #free: number[] = [];
  /**
   * The number of requests forwarded minus the replies received since the last tick. It is reset on each tick, so that
   * lock waits and requests to an unresponsive node do not count as congestion for long.
   */
  #backlog = 0;
  readonly #shares: Shares;

  constructor(users?: { readonly isShared: boolean }) {
    this.#shares = new Shares(users);
  }

  get isCongested(): boolean {
    return this.#backlog >= FORWARDS_CONGESTED;
  }

  tick(): void {
    this.#backlog = 0;
  }

  /** Forwards a request to `member` over `link`. Returns false if too many forwarded requests are in flight. */
  forward(
    caller: ForwardingCaller,
    messageId: number,
    member: number,
    link: FrameWriter,
    opcode: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    if (caller.forwards >= FORWARDS_PER_CALLER_MAX || !this.#shares.admits(caller.userId, 1, FORWARDS_MAX))
      return false;
    const number = this.#free.pop() ?? this.#callers.length;
    this.#shares.add(caller.userId, 1);
    caller.forwards += 1;
    caller.units += FORWARD_UNITS;
    this.#backlog += 1;
    this.#callers[number] = caller;
    this.#messageIds[number] = messageId;
    this.#members[number] = member;
    this.#opcodes[number] = opcode;
    writeOwner(link, caller.owner);
    link.begin(opcode, number);
    link.bytes(bytes, start, end);
    link.end();
    return true;
  }

  /** Relays a reply from `member` to the client whose request was forwarded. */
  reply(member: number, frame: FrameDecoder): void {
    const number = frame.messageId;
    const caller = this.#callers[number] ?? null;
    if (caller === null || this.#members[number] !== member) return;
    if (this.#backlog > 0) this.#backlog -= 1;
    if (frame.opcode === MOVD) replyMovedAsError(caller, this.#messageIds[number] as number, frame);
    else if (frame.opcode === FAIL && caller.user) replyRedactedFail(caller, this.#messageIds[number] as number, frame);
    else if (!caller.closed) {
      caller.frames.begin(frame.opcode, this.#messageIds[number] as number);
      caller.frames.bytes(frame.buffer, frame.bodyStart, frame.bodyEnd);
      caller.frames.end();
    }
    if (frame.opcode !== WAIT) this.#release(number);
  }

  /**
   * Fails the requests that were forwarded to `member` after the link to it broke. Reads fail with a retryable error,
   * and writes fail with KV_AMBIGUOUS because their outcome is unknown (R24).
   */
  linkLost(member: number, name: string): void {
    for (let number = 0; number < this.#callers.length; number += 1) {
      const caller = this.#callers[number] ?? null;
      if (caller === null || this.#members[number] !== member) continue;
      const isRead = operationOf(this.#opcodes[number] as number)?.forwarding === 'read';
      const code = isRead ? 'KV_NO_QUORUM' : 'KV_AMBIGUOUS';
      replyFail(caller, this.#messageIds[number] as number, code, `the connection to the primary ${name} was lost`);
      this.#release(number);
    }
  }

  #release(number: number): void {
    const caller = this.#callers[number] as ForwardingCaller;
    caller.forwards -= 1;
    this.#shares.add(caller.userId, -1);
    this.#callers[number] = null;
    this.#free.push(number);
  }
}

/** Writes the OWNR frame, which identifies the client that sent the next request on the link. */
function writeOwner(link: FrameWriter, owner: string): void {
  link.begin(OWNR, 0);
  if (owner !== NO_OWNER) writeHex(link, owner);
  link.end();
}

/**
 * Re-encodes the primary's error reply for a client that logged in as a user. Only this node knows the user's
 * permissions, so it must redact the message.
 */
function replyRedactedFail(
  caller: ForwardingCaller,
  messageId: number,
  { buffer, bodyStart, bodyEnd }: FrameDecoder,
): void {
  const code = codeOfWire(readU16(buffer, bodyStart + FAIL_CODE));
  replyFail(caller, messageId, code, utf8.decode(buffer.subarray(bodyStart + FAIL_TEXT, bodyEnd)));
}

/**
 * Converts a redirect into an error for a client that cannot follow redirects. The error is KV_AMBIGUOUS if the request
 * may have taken effect (R24).
 */
function replyMovedAsError(
  caller: ForwardingCaller,
  messageId: number,
  { buffer, bodyStart, bodyEnd }: FrameDecoder,
): void {
  const flags = bodyEnd - bodyStart > MOVED_FLAGS ? (buffer[bodyStart + MOVED_FLAGS] as number) : 0;
  const code = (flags & MovedFlag.unknown) === 0 ? 'KV_NO_QUORUM' : 'KV_AMBIGUOUS';
  replyFail(caller, messageId, code, 'the primary of the partition has changed');
}
