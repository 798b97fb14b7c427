/**
 * Sends the replies to session requests (KEPT). A renewal counts only if no other node was primary when the client sent
 * it (L3). If a primary lacks the lease that proves this, the reply waits for a round of confirmations (R10).
 */
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { KEPT } from '../../protocol/opcode.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from './partition-primary.ts';
import type { StrictReads } from './strict-reads.ts';

/** The maximum number of partitions in all waiting replies. Beyond it, a reply lists only those that have a lease. */
const PARTITIONS_MAX = 200_000;

export interface SessionReply {
  readonly to: ReplyTarget;
  readonly messageId: number;
  /** The partitions in which the request succeeded, and those that this node does not serve. */
  readonly succeeded: number[];
  readonly elsewhere: number[];
}

interface Waiting {
  readonly reply: SessionReply;
  /** The primaries that have renewed the session without a lease. */
  readonly unconfirmed: readonly PartitionPrimary[];
  /** The number of confirmation rounds that had started when the request arrived. */
  readonly roundsBefore: number;
  readonly untilMs: number;
}

export class RenewalReplies {
  /** The number of partitions in all waiting replies. */
  size = 0;
  readonly #context: NodeContext;
  readonly #strictReads: Pick<StrictReads, 'confirmedSince' | 'started'>;
  #waiting: Waiting[] = [];

  constructor(context: NodeContext, strictReads: Pick<StrictReads, 'confirmedSince' | 'started'>) {
    this.#context = context;
    this.#strictReads = strictReads;
  }

  /**
   * Sends the reply to a renewal once the `unconfirmed` primaries are confirmed, or after `waitMs`. `reply` must list
   * their partitions as not served.
   */
  send(reply: SessionReply, unconfirmed: readonly PartitionPrimary[], waitMs: number): void {
    if (unconfirmed.length === 0 || this.size >= PARTITIONS_MAX) return sendSessionReply(reply);
    const roundsBefore = this.#strictReads.started;
    for (const primary of unconfirmed) this.#strictReads.confirmedSince(primary, roundsBefore);
    this.size += reply.succeeded.length + reply.elsewhere.length;
    this.#waiting.push({ reply, unconfirmed, roundsBefore, untilMs: this.#context.nowMs + waitMs });
  }

  /** Sends the replies that have nothing left to wait for. Call it at the end of each event-loop turn. */
  sendDue(): void {
    this.#waiting = this.#waiting.filter((waiting) => !this.#sendIfDue(waiting));
  }

  #sendIfDue({ reply, unconfirmed, roundsBefore, untilMs }: Waiting): boolean {
    const isConfirmed = (primary: PartitionPrimary): boolean =>
      primary.acceptsRenewals && this.#strictReads.confirmedSince(primary, roundsBefore);
    const isAwaited = (primary: PartitionPrimary): boolean =>
      primary.acceptsRenewals && primary.lease.isInContact && !isConfirmed(primary);
    if (this.#context.nowMs < untilMs && unconfirmed.some(isAwaited)) return false;
    this.size -= reply.succeeded.length + reply.elsewhere.length;
    const confirmed = new Set(unconfirmed.filter(isConfirmed).map(({ id }) => id));
    const elsewhere = reply.elsewhere.filter((id) => !confirmed.has(id));
    if (!reply.to.closed) sendSessionReply({ ...reply, succeeded: [...reply.succeeded, ...confirmed], elsewhere });
    return true;
  }
}

export function sendSessionReply({ to, messageId, succeeded, elsewhere }: SessionReply): void {
  to.frames.begin(KEPT, messageId);
  writePartitions(to.frames, succeeded);
  writePartitions(to.frames, elsewhere);
  to.frames.end();
}

function writePartitions(frames: FrameWriter, partitions: readonly number[]): void {
  frames.u16(partitions.length);
  for (const partition of partitions) frames.u16(partition);
}
