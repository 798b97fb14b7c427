/**
 * One request of the caller, from its call to its answer, over all attempts. The verdict is the worst of the attempts
 * (R24): once one may have taken effect, only an answer that speaks of it ends in anything but KV_AMBIGUOUS.
 */

import type { TimerHandle } from '../../base/ports.ts';
import type { KeyvalError } from '../../errors.ts';
import { isCachedRead, ReadsFlag } from '../../protocol/client-codec.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import { GETK } from '../../protocol/opcode.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOf } from '../../protocol/operations.ts';
import type { CachedRead } from '../cache/cached-reads.ts';
import type { Outline } from '../connection/answers.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Fence } from '../input/fence.ts';
import type { Key } from '../input/key-buffer.ts';
import { NO_SEQUENCE } from './session.ts';

/** What became of a request, as the caller's promise gets it. */
export type Settle = (result: unknown) => void;
export type Fail = (error: KeyvalError) => void;

/** Takes the pieces of a value as they come. */
export interface ValueSink {
  /** With each attempt; what it throws ends the request. */
  begin(link: NodeLink, outline: Outline<unknown>): void;
  /** True: this FRAG was the last. */
  take(link: NodeLink, frame: FrameDecoder): boolean;
}

/** A large value that is not kept, and so can be sent only once. */
export interface ValueSource {
  readonly length: number;
  readonly isUsed: boolean;
  /** Sends the STGE frames of `upload`. Never rejects. */
  send(link: NodeLink, upload: Operation, givenUp: () => boolean): Promise<void>;
}

export class Operation {
  readonly opcode: number;
  /** The request's row in the operation table. */
  readonly row: OperationRow;
  readonly key: Key;
  /** Value bytes, or null. */
  readonly payload: Uint8Array | null;
  resolve: Settle;
  reject: Fail;
  /** Monotonic milliseconds; Infinity: none. */
  deadlineMs: number;
  flags = 0;
  span = 0;
  epoch = 0;
  operation = 0;
  /** The lock under which alone the write counts. */
  fence: Fence | null = null;
  /** Of a lock request: it fails if the cluster's limit has lowered the session's lease below this. */
  minLeaseMs = 0;
  /** Of a release: the request that was granted, where the token does not say which; see `WriteFlag.namesGrant`. */
  grantSequence = 0;
  /** How to read the answer: see `answers.ts`. */
  shape = 0;
  /** A partition for requests without a key, or the partition of the key once known. */
  partition = -1;
  /** Body of a request without a key. */
  body: Uint8Array | null = null;
  /** Is told the size of an answer in pieces before memory is taken for it; what it throws ends the request. */
  reserve: ((bytes: number) => void) | null = null;
  sink: ValueSink | null = null;
  /** In the place of `payload`. */
  source: ValueSource | null = null;

  // State over the attempts.
  /** Sequence number in its attachment, or NO_SEQUENCE. */
  sequence: number = NO_SEQUENCE;
  attachEpoch = 0;
  attachOperation = 0;
  /** Some attempt may have taken effect. */
  unknown = false;
  /** The node has queued it: it waits for a lock. */
  queued = false;
  /** KV_NO_QUORUM is the answer wanted, not a reason to ask again. */
  once = false;
  /** Monotonic time from which a rejection by a stalled store (S12) ends the request instead of causing a retry. Null for no limit, because Infinity would be allocated for every request. */
  storeWaitUntilMs: number | null = null;
  /** While out of touch with the node: how long to go on trying; while queued: until when to wait. */
  timeoutMs = 0;
  queuedUntilMs: number = Number.POSITIVE_INFINITY;
  /** Monotonic time at which the last attempt was handed to the link. */
  sentAtMs = 0;
  /** The client's total pause time when the deadlines were last extended; -1 before the first attempt. */
  pausedMs = -1;
  /** The attachment's count of confirmations when this write first had to wait for one; -1 if it never had to. */
  heldAtConfirmation = -1;
  attempts = 0;
  lastError: KeyvalError | null = null;
  /** The node it must go to; null: wherever its partition's primary is. */
  link: NodeLink | null = null;
  /** Of a read that others than the primary may answer: who was asked last, and whether somebody had nothing to read. */
  asked: NodeLink | null = null;
  missed = false;
  /** Of a read that began as a cached one. */
  cached: CachedRead | null = null;
  /** Delay before the last retry, and the timer of the next. */
  delayMs = 0;
  retry: TimerHandle | null = null;
  /** No longer counted as active. */
  released = false;
  messageId = 0;
  /** Among the requests for locks. */
  place = -1;
  done = false;
  /** Removes the listener on the caller's AbortSignal. */
  unlisten: (() => void) | null = null;

  constructor(opcode: number, key: Key, payload: Uint8Array | null, deadlineMs: number, resolve: Settle, reject: Fail) {
    this.opcode = opcode;
    this.row = operationOf(opcode) as OperationRow;
    this.key = key;
    this.payload = payload;
    this.deadlineMs = deadlineMs;
    this.resolve = resolve;
    this.reject = reject;
  }

  /** The oldest protocol version of a node that understands this request. */
  get version(): number {
    return this.span > 0 ? this.row.minVersionWithSpan : this.row.minVersion;
  }

  /** A read that any replica may answer (R13). */
  get isStale(): boolean {
    return this.opcode === GETK && (this.flags & ReadsFlag.mask) === ReadsFlag.stale;
  }

  /** A read that a copy may answer (P1). */
  get isCached(): boolean {
    return this.opcode === GETK && isCachedRead(this.flags);
  }

  /** No other attempt is made by itself: one has begun, or none is wanted. */
  cancelRetry(): void {
    this.retry?.cancel();
    this.retry = null;
  }
}
