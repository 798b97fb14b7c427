/**
 * Delays large writes while their primary retains too many values for a follower that is catching up (H7). Rejecting them
 * would fail a streamed value, which its client cannot send again.
 */
import { writeU32 } from '../../base/bytes.ts';
import { toTimeLeft } from '../../protocol/time-left.ts';
import type { Connection } from '../connection/connection.ts';
import { replyFail } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import { timeLeftOf } from '../partition/parked-requests.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { retainsTooMuch } from './followers.ts';

/** No further write is delayed once the delayed values have this size, or exceed the reserve for slow receivers. */
const BYTES_MAX: number = 256 * 1024 * 1024;

/** A write whose value has been uploaded to the primary. */
export interface LargeRequest {
  readonly partition: PartitionPrimary;
  readonly kind: number;
  readonly to: Connection;
  readonly messageId: number;
  readonly body: Uint8Array;
  readonly value: Uint8Array;
}

export class DelayedLargeWrites {
  /** The total size of the delayed values. */
  bytes = 0;
  readonly #context: NodeContext;
  readonly #start: (request: LargeRequest) => void;
  /** Maps the delayed writes, oldest first, to their deadlines on the monotonic clock. */
  readonly #deadlines: Map<LargeRequest, number> = new Map();

  constructor(context: NodeContext, start: (request: LargeRequest) => void) {
    this.#context = context;
    this.#start = start;
  }

  startOrDelay(request: LargeRequest): void {
    const { memory, nowMs } = this.#context;
    this.tick(); // The earlier writes of the partition go first.
    if (!this.#mustWait(request)) return this.#start(request);
    if (this.bytes >= Math.min(BYTES_MAX, memory.limits.buffers, memory.bufferBytesMax)) return reject(request);
    this.#deadlines.set(request, nowMs + timeLeftOf(request.body));
    this.bytes += request.value.length;
  }

  /** Starts the writes that need not wait any longer, and rejects those whose deadline has passed. */
  tick(): void {
    if (this.#deadlines.size === 0) return;
    for (const [request, untilMs] of this.#deadlines) {
      const leftMs = untilMs - this.#context.nowMs;
      if (leftMs > 0 && !request.to.closed && this.#mustWait(request)) continue;
      this.#deadlines.delete(request);
      this.bytes -= request.value.length;
      if (leftMs <= 0 || request.to.closed) reject(request);
      else {
        writeU32(request.body, 0, toTimeLeft(leftMs));
        this.#start(request);
      }
    }
  }

  #mustWait({ partition }: LargeRequest): boolean {
    return partition.writable && retainsTooMuch(partition, this.#context.memory);
  }
}

function reject({ partition, to, messageId }: LargeRequest): void {
  replyFail(to, messageId, 'KV_OVERLOADED', `partition ${partition.id}: a replica is catching up; retry later`);
}
