/**
 * Holds ("parks") requests that a partition cannot serve yet, and retries them later. A request may wait for the expiry
 * of its key (R23) or a wave (R33) to commit, for the cluster map to allow a longer lock lease (L15), or for a new
 * primary to start serving.
 */

import { readU32, writeU32 } from '../../base/bytes.ts';
import { operationOf } from '../../protocol/operations.ts';
import { toTimeLeft } from '../../protocol/time-left.ts';
import { type ReplyTarget, replyFail } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from './partition-primary.ts';
import { Until } from './primary-host.ts';

export interface ParkedRequest {
  readonly partition: number;
  /** The log position that must be applied before the request is retried, or a negative `Until` condition. */
  readonly until: number;
  /** The primary at the time the request was parked, or null if this node had not started serving the partition yet. */
  readonly at: PartitionPrimary | null;
  readonly to: ReplyTarget;
  /**
   * The session id prefix of the client that sent the request. It is saved because a link between nodes carries the
   * requests of many clients.
   */
  readonly owner: string;
  readonly messageId: number;
  readonly opcode: number;
  readonly body: Uint8Array;
  /** The request's deadline, in milliseconds on the monotonic clock. */
  readonly untilMs: number;
}

/** Handles a deferred request as if it had just arrived. */
export type HandleAgain = (to: ReplyTarget, opcode: number, messageId: number, body: Uint8Array) => void;

/** The maximum number of parked requests. Further requests are rejected with KV_OVERLOADED. */
const PARKED_MAX = 10_000;
export const WAITING_BYTES_MAX: number = 32 * 1024 * 1024;
/** The estimated memory overhead of a waiting request, in addition to its body. */
export const WAITING_BYTES = 200;
/** A deferred read is served only while its connection has at most this many unsent bytes. */
export const DEFERRED_REPLY_BYTES_MAX: number = 16 * 1024 * 1024;

/** Returns a request's timeout in milliseconds, which is the first field of its body. */
export function timeLeftOf(body: Uint8Array): number {
  return readU32(body, 0);
}

/**
 * Rejects a deferred read, and returns true, if its connection has too many unsent replies. Pausing a connection cannot
 * hold back requests that were already accepted, and their replies can be much larger than they are.
 */
export function rejectIfCongested(to: ReplyTarget, messageId: number): boolean {
  if (to.frames.queuedBytes <= DEFERRED_REPLY_BYTES_MAX) return false;
  replyFail(to, messageId, 'KV_OVERLOADED', 'the connection has too many unsent replies; retry later');
  return true;
}

export class ParkedRequests {
  /** The estimated memory used by the parked requests. */
  bytes = 0;
  readonly #context: NodeContext;
  readonly #handleAgain: HandleAgain;
  #parked: ParkedRequest[] = [];
  #haveBoundsChanged = false;

  constructor(context: NodeContext, handleAgain: HandleAgain) {
    this.#context = context;
    this.#handleAgain = handleAgain;
  }

  get size(): number {
    return this.#parked.length;
  }

  park(partition: number, until: number, to: ReplyTarget, messageId: number, opcode: number, body: Uint8Array): void {
    if (this.#parked.length >= PARKED_MAX || this.bytes > WAITING_BYTES_MAX) {
      return replyFail(
        to,
        messageId,
        'KV_OVERLOADED',
        'too many requests are waiting for their partitions to become available; retry later',
      );
    }
    const at = this.#context.primaries[partition] ?? null;
    const untilMs = this.#context.nowMs + timeLeftOf(body);
    this.#enqueue({ partition, until, at, to, owner: to.owner, messageId, opcode, body, untilMs });
  }

  #enqueue(request: ParkedRequest): void {
    this.#parked.push(request);
    this.bytes += request.body.length + WAITING_BYTES;
  }

  /** Makes the next `retry` process the lock requests that wait for the cluster map to allow a longer lease. */
  leaseBoundsChanged(): void {
    this.#haveBoundsChanged = this.#parked.length > 0;
  }

  /**
   * Retries the parked requests whose condition is met, and fails those whose deadline has passed. A retried request
   * may be parked again.
   */
  retry(): void {
    const parked = this.#parked;
    const { nowMs } = this.#context;
    this.#parked = [];
    this.bytes = 0;
    for (const request of parked) {
      if (request.to.closed) continue;
      if (nowMs > request.untilMs) this.#failExpired(request);
      else if (this.#isStillWaiting(request)) this.#enqueue(request);
      else this.#retryRequest(request, nowMs);
    }
    this.#haveBoundsChanged = false;
  }

  #failExpired({ to, messageId, until }: ParkedRequest): void {
    const texts: Readonly<Record<number, string>> = {
      [Until.serving]: "the deadline passed before the partition's primary was ready to serve requests",
      [Until.leaseBound]:
        'the deadline passed before the commander had recorded the lease of this lock; see keyval status',
    };
    replyFail(
      to,
      messageId,
      'KV_DEADLINE',
      texts[until] ??
        "the deadline passed before the key's expiry or an earlier write was replicated; see keyval status",
    );
  }

  #isStillWaiting({ partition, until, at }: ParkedRequest): boolean {
    const primary = this.#context.primaries[partition] ?? null;
    if (primary === null) return until === Until.serving && this.#context.elected.has(partition);
    if (until === Until.serving) return primary.starting;
    if (primary !== at) return false;
    if (until === Until.leaseBound) return !this.#haveBoundsChanged && primary.writable && !this.#context.stopping;
    return primary.applied <= until;
  }

  #retryRequest(request: ParkedRequest, nowMs: number): void {
    const { to, opcode, messageId, body, untilMs } = request;
    if (operationOf(opcode)?.mutates === false && rejectIfCongested(to, messageId)) return;
    writeU32(body, 0, toTimeLeft(untilMs - nowMs));
    handleAsOwner(request, this.#handleAgain);
  }
}

/**
 * Handles a deferred request on behalf of the client that sent it. The connection's current owner is restored
 * afterwards, because a link between nodes may be forwarding for another client by now.
 */
export function handleAsOwner(
  { to, owner, opcode, messageId, body }: Pick<ParkedRequest, 'to' | 'owner' | 'opcode' | 'messageId' | 'body'>,
  handleAgain: HandleAgain,
): void {
  const { owner: currentOwner } = to;
  to.owner = owner;
  handleAgain(to, opcode, messageId, body);
  to.owner = currentOwner;
}
