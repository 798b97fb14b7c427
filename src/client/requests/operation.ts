/**
 * The client-side state of one request, from the method call to the final reply, across all retries.
 *
 * Once any attempt of a write may have taken effect, the request fails with KV_AMBIGUOUS unless a later reply reports
 * the write's definite outcome (R24).
 */

import type { TimerHandle } from '../../base/ports.ts';
import type { KeyvalError } from '../../errors.ts';
import { isCachedRead, ReadsFlag } from '../../protocol/client-codec.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { ATOM, GETK, LCKK, MGET } from '../../protocol/opcode.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOf } from '../../protocol/operations.ts';
import { Payload } from '../../protocol/write.ts';
import type { CachedRead } from '../cache/cached-reads.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Outline } from '../connection/reply-decoders.ts';
import type { Codec } from '../input/codecs.ts';
import type { Fence } from '../input/fence.ts';
import type { Key } from '../input/key-buffer.ts';
import type { LockProgress } from '../input/lock-options.ts';
import type { KeyUse } from '../order/key-lists.ts';
import { NO_SEQUENCE } from './session.ts';

/** Resolves the caller's promise with the result of a request. */
export type Settle = (result: unknown) => void;
export type Fail = (error: KeyvalError) => void;

/** Receives the chunks of a large value as they arrive. */
export interface ValueSink {
  /** Called when a node announces the value, which can happen once per attempt. An exception fails the request. */
  begin(link: NodeLink, outline: Outline<unknown>): void;
  /** Consumes one chunk (a FRAG frame). Returns true if it was the last chunk. */
  take(link: NodeLink, frame: FrameDecoder): boolean;
}

/** A large value that is streamed rather than buffered, and can therefore be sent only once. */
export interface ValueSource {
  readonly length: number;
  readonly isUsed: boolean;
  /** Sends the value as the chunks (STGE frames) of the request `upload`. The promise never rejects. */
  send(link: NodeLink, upload: Operation, givenUp: () => boolean): Promise<void>;
}

/** How a request of a transaction waits for the client's earlier operations on its keys (R29). */
export interface Ordering {
  /** The hashes of the keys on which the request does not wait for earlier writes (C42), or null if there are none. */
  readonly overtakes: ReadonlySet<number> | null;
  /** Returns the monotonic time to which the deadline is extended while the request waits. */
  waitsUntilMs(): number;
}

/** Decides when the steps of a wave are sent (R32). */
export interface WaveOrder {
  /** Returns the steps that an attempt of `step` may carry. It returns none if it has parked or failed `step`. */
  take(step: Operation): Operation[];
  /** Records that a step from `take` is about to be sent. */
  onTakenAlong(step: Operation): void;
  /** Returns true if the reply to a read without a log entry must be discarded, because an earlier read may be newer. */
  isEarly(read: Operation): boolean;
}

export class Operation {
  // The constructor assigns the fields with `declare`, which would otherwise be set to undefined first.
  declare readonly opcode: number;
  /** The request's row in the operation table. */
  declare readonly row: OperationRow;
  declare key: Key;
  /** The encoded value or operand, or null if the request has none. */
  declare payload: Uint8Array | null;
  declare resolve: Settle;
  declare reject: Fail;
  /** The `resolve` function of a promise that the application may await, which then fails with the caller's stack. */
  caller: ((result: never) => void) | null = null;
  /** The deadline on the monotonic clock, in milliseconds. Infinity if there is no deadline. */
  declare deadlineMs: number;
  flags = 0;
  /** The span field of the frame, such as the TTL of a write or the wait time of a lock request in milliseconds. */
  span = 0;
  /** `epoch` and `operation` are the high and low halves of the request's expected revision or fencing token. */
  epoch = 0;
  operation = 0;
  /** The lock and fencing token that must still be held for the write to be applied. Null for an unfenced write. */
  fence: Fence | null = null;
  /**
   * The minimum lease for a lock request. The request fails if the cluster's limit has lowered the session's lease
   * below this value.
   */
  minLeaseMs = 0;
  /**
   * For a lock release, the sequence number of the request that acquired the lock. It identifies the grant when several
   * grants share a fencing token; see `WriteFlag.namesGrant`.
   */
  grantSequence = 0;
  /** The `Shape` that selects how the reply is decoded. */
  shape = 0;
  /**
   * The partition that the request is routed to. It is -1 until the key has been hashed, and for a request that is
   * addressed to a node.
   */
  partition = -1;
  /** The encoded body of a request that has no key. Null for requests with a key. */
  body: Uint8Array | null = null;
  /** Called with the size of a chunked reply before its buffer is allocated. An exception fails the request. */
  reserve: ((bytes: number) => void) | null = null;
  sink: ValueSink | null = null;
  /** A streamed value that is sent instead of `payload`. */
  source: ValueSource | null = null;
  ordering: Ordering | null = null;
  /** True for a read that neither waits for the client's other operations on its key nor delays them (R29). */
  isUnordered = false;
  /** The wave to which the request belongs (R32), and its index there. */
  wave: WaveOrder | null = null;
  waveIndex = 0;

  // The remaining fields track the request across attempts.
  /** The request's position among the client's operations on its first key, or null if it is not ordered (R29). */
  keyUse: KeyUse | null = null;
  /**
   * True for a read that is sent with a sequence number and gets a log entry, so that writes can be pipelined behind it
   * (R30). Its `attempts` count only those that may have been logged.
   */
  isLogged = false;
  /** The write's sequence number within the session and partition, or NO_SEQUENCE if none is assigned. */
  sequence: number = NO_SEQUENCE;
  attachEpoch = 0;
  attachOperation = 0;
  /** The number under which `Waiting` holds the request, or 0 if it does not. */
  waitingId = 0;
  /** True if an earlier attempt may have taken effect. */
  unknown = false;
  /** True if the node has added this lock request to the lock's wait queue. */
  queued = false;
  /** Receives what a node reports about this lock request before its reply. */
  progress: LockProgress | null = null;
  /** If true, KV_NO_QUORUM fails the request instead of causing a retry. */
  once = false;
  /** Whether the request fails as soon as its partition has an outage. If undefined, the client's option decides. */
  failsFast: boolean | undefined = undefined;
  /**
   * The monotonic time after which the request is no longer retried when a node rejects it because the durable store is
   * stalled (S12). Null means no limit; Infinity would cost a heap allocation per request.
   */
  storeWaitUntilMs: number | null = null;
  /**
   * How long a queued lock request is retried after it loses contact with its primary, in milliseconds. For a streamed
   * value, it is the timeout of each chunk.
   */
  timeoutMs = 0;
  /** The monotonic deadline that applies once a lock request is in the lock's wait queue. */
  queuedUntilMs: number = Number.POSITIVE_INFINITY;
  /**
   * The monotonic time at which the latest attempt was sent. A caller that has just read the clock may set it before
   * submitting the request, which saves the first attempt a reading.
   */
  sentAtMs = 0;
  /**
   * The total time for which the process had been paused when this request's deadlines were last extended. It is -1
   * before the first attempt.
   */
  pausedMs = -1;
  /**
   * The value of `Attachment.confirmations` when this write first had to wait for a session renewal. It is -1 if the
   * write has never waited.
   */
  heldAtConfirmation = -1;
  /** For a lock's background request, the monotonic time at which it stops keeping the process alive, once it is set. */
  keepsProcessUntilMs: number | null = null;
  attempts = 0;
  lastError: KeyvalError | null = null;
  /** The node that the request must be sent to, or null to route it to the partition's primary. */
  link: NodeLink | null = null;
  /** For a read that any replica can serve, the node that was tried last. Null for other requests. */
  chosenReplica: NodeLink | null = null;
  /** True once a node has redirected the request. A `stale` read then prefers the primary. */
  hasMissedReplica = false;
  /** The cache state of a read that started as a `cached` read. Null for other requests. */
  cached: CachedRead | null = null;
  /** The most recent retry delay in milliseconds, from which the next delay is computed. */
  delayMs = 0;
  retry: TimerHandle | null = null;
  /** True once the request has been subtracted from the count of active requests. */
  released = false;
  messageId = 0;
  /** The index of this request in the `Bag` of pending lock requests, or -1 if it is not in the bag. */
  place = -1;
  done = false;
  /** The codec for the value that is read, or null for the client's codec. */
  codec: Codec<unknown> | null = null;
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

  /** The ID of the turn that a transaction's commit ends (C40), or 0. It is sent in place of a revision. */
  get turnId(): number {
    return this.opcode === ATOM ? this.operation : 0;
  }

  set turnId(id: number) {
    this.operation = id;
  }

  /** True for a write whose value is uploaded in chunks before the request is sent. */
  get isLarge(): boolean {
    const { payload } = this;
    return (
      this.source !== null ||
      (payload !== null && payload.length > INLINE_VALUE_BYTES_MAX && this.row.payload !== Payload.keys)
    );
  }

  /** True for a `stale` read, which any replica may serve (R13). */
  get isStale(): boolean {
    return this.opcode === GETK && (this.flags & ReadsFlag.mask) === ReadsFlag.stale;
  }

  /** True for a `cached` read, which may be served from a cached copy of a hot key (P1). */
  get isCached(): boolean {
    return this.opcode === GETK && isCachedRead(this.flags);
  }

  /** Copies the caller's key and value before the request waits, because the caller may reuse their buffers. */
  copyInput(): void {
    const { opcode, key, payload } = this;
    if (opcode === ATOM || opcode === MGET || opcode === LCKK) return;
    if (key instanceof Uint8Array) this.key = new Uint8Array(key);
    if (payload !== null && !this.isLarge) this.payload = new Uint8Array(payload);
  }

  /** Cancels the scheduled retry, if there is one. */
  cancelRetry(): void {
    this.retry?.cancel();
    this.retry = null;
  }
}
