/**
 * Requests set aside until their partition can answer them: reads that found a key due, until its expiry is applied (R23);
 * reads until the primary holds its lease (R12); locks until the lease bound has been raised (L15); anything until a partition
 * that is about to serve does.
 */

import { readU32, writeU32 } from '../../base/bytes.ts';
import { toTimeLeft } from '../../protocol/time-left.ts';
import { type ReplyTarget, replyFail } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from './partition-primary.ts';
import { Until } from './primary-host.ts';

export interface ParkedRequest {
  readonly partition: number;
  /** Position to be applied, or as in `Until`. */
  readonly until: number;
  /** The primary at whom it was parked; null: it had not begun yet. */
  readonly at: PartitionPrimary | null;
  readonly to: ReplyTarget;
  /** Whose sessions it speaks of: on a link between nodes others have spoken since. */
  readonly owner: string;
  readonly messageId: number;
  readonly opcode: number;
  readonly body: Uint8Array;
  /** Monotonic milliseconds after which nobody waits for it. */
  readonly untilMs: number;
}

/** Handles a request as if it had just come. */
export type HandleAgain = (to: ReplyTarget, opcode: number, messageId: number, body: Uint8Array) => void;

/** More are refused with KV_OVERLOADED. */
const PARKED_MAX = 10_000;
export const WAITING_BYTES_MAX: number = 32 * 1024 * 1024;
/** What one that waits costs beside its body. */
export const WAITING_BYTES = 200;

/** The time left that a request brings: the first word of its body, milliseconds. */
export function timeLeftOf(body: Uint8Array): number {
  return readU32(body, 0);
}

export class ParkedRequests {
  /** Requests that waited for a lease so far. */
  leaseWaits = 0;
  /** What those that wait hold. */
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
      return replyFail(to, messageId, 'KV_OVERLOADED', 'too many requests wait for their partitions');
    }
    if (until === Until.leased) this.leaseWaits += 1;
    const at = this.#context.primaries[partition] ?? null;
    const untilMs = this.#context.nowMs + timeLeftOf(body);
    this.#keep({ partition, until, at, to, owner: to.owner, messageId, opcode, body, untilMs });
  }

  #keep(request: ParkedRequest): void {
    this.#parked.push(request);
    this.bytes += request.body.length + WAITING_BYTES;
  }

  /** Makes the next `retry` handle the requests that wait for a lease bound. */
  leaseBoundsChanged(): void {
    this.#haveBoundsChanged = this.#parked.length > 0;
  }

  /** Handles again whatever need not wait any longer; it may be set aside again. */
  retry(): void {
    const parked = this.#parked;
    const { nowMs } = this.#context;
    this.#parked = [];
    this.bytes = 0;
    for (const request of parked) {
      if (request.to.closed) continue;
      if (nowMs > request.untilMs) this.#tooLate(request);
      else if (this.#waitsOn(request)) this.#keep(request);
      else this.#again(request, nowMs);
    }
    this.#haveBoundsChanged = false;
  }

  #tooLate({ to, messageId, until }: ParkedRequest): void {
    const texts: Readonly<Record<number, string>> = {
      [Until.serving]: 'the deadline passed before the partition had a primary that serves',
      [Until.leased]: 'the deadline passed before the other replicas had granted the primary their leases',
      [Until.leaseBound]:
        'the deadline passed before the commander had recorded the lease of this lock; see keyval status',
    };
    replyFail(to, messageId, 'KV_DEADLINE', texts[until] ?? 'the deadline passed while the key was expiring');
  }

  #waitsOn({ partition, until, at }: ParkedRequest): boolean {
    const primary = this.#context.primaries[partition] ?? null;
    if (primary === null) return until === Until.serving && this.#context.elected.has(partition);
    if (until === Until.serving) return primary.starting;
    if (primary !== at) return false;
    if (until === Until.leaseBound) return !this.#haveBoundsChanged && primary.writable && !this.#context.stopping;
    return until === Until.leased ? primary.serving && !primary.lease.holds : primary.applied <= until;
  }

  /** In the name of the session that sent it; what has come since, or is about to come, speaks of others' sessions, perhaps. */
  #again({ to, owner, opcode, messageId, body, untilMs }: ParkedRequest, nowMs: number): void {
    writeU32(body, 0, toTimeLeft(untilMs - nowMs));
    const { owner: present } = to;
    to.owner = owner;
    this.#handleAgain(to, opcode, messageId, body);
    to.owner = present;
  }
}
