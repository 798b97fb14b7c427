/** Handles the replies from nodes. Depending on the reply, a request is resolved, rejected, retried or left waiting. */

import { hasReason, type KeyvalError, withStackLimit } from '../../errors.ts';
import { ReadsFlag } from '../../protocol/client-codec.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import { LOGGED_REPLY_BYTES_MAX } from '../../protocol/limits.ts';
import { decodeFail } from '../../protocol/login.ts';
import * as op from '../../protocol/opcode.ts';
import { TurnFlag } from '../../protocol/turn-codec.ts';
import type { CachedReads } from '../cache/cached-reads.ts';
import type { NodeLink } from '../connection/node-link.ts';
import * as decoders from '../connection/reply-decoders.ts';
import { type Codec, decodeError } from '../input/codecs.ts';
import { Pipelining } from '../order/key-lists.ts';
import { pagedReadEnds } from '../order/paged-read.ts';
import { delaysRead, isEarlyRead } from '../order/pipelining.ts';
import type { RequestParts } from './dispatcher.ts';
import type { Endings } from './endings.ts';
import type { Operation } from './operation.ts';
import { acknowledgeLater } from './retained-replies.ts';
import type { Retries } from './retries.ts';

export class Replies {
  readonly #parts: RequestParts;
  readonly #endings: Endings;
  readonly #retries: Retries;
  readonly #decode: Codec<unknown>;
  readonly #cache: CachedReads | null;

  constructor(parts: RequestParts, retries: Retries) {
    this.#parts = parts;
    this.#endings = parts.endings;
    this.#retries = retries;
    this.#decode = parts.decode;
    this.#cache = parts.cache;
  }

  /** Handles `frame`, which is a reply to `operation`. */
  take(link: NodeLink, operation: Operation, frame: FrameDecoder): void {
    if (operation.chosenReplica === link) link.staleReadMs = link.lastReceivedAtMs - operation.sentAtMs;
    switch (frame.opcode) {
      case op.GOTK:
      case op.XPRD:
        return this.#onReadReply(link, operation, frame);
      case op.DONE:
        return this.#onWriteReply(link, operation, frame);
      case op.LKDK:
        this.#cache?.clear(); // Cached values may predate the previous lock holder's writes (P1).
        return this.#resolve(link, operation, decoders.readGrant(frame));
      case op.COPY:
        return this.#onCopy(link, operation, frame);
      case op.WAIT:
        return this.#onQueued(operation);
      case op.FRAG:
        return this.#onFragment(link, operation, frame);
      case op.FAIL:
        return this.#onFail(link, operation, readFailure(frame));
      case op.MOVD:
        return this.#onMoved(link, operation, frame);
      case op.MGOT:
        return this.#onMultiGetReply(link, operation, frame);
      default:
        return this.#resolve(link, operation, decoders.readOther(frame, operation.shape));
    }
  }

  #onMultiGetReply(link: NodeLink, read: Operation, frame: FrameDecoder): void {
    const body = decoders.bodyOf(frame);
    if (read.isLogged) acknowledgeLater(this.#parts, read, body.length);
    // A transaction's read without a turn waits in no queue, so its duration is the round trip (C40).
    else if ((read.flags & TurnFlag.named) === 0) link.roundTripMs = link.lastReceivedAtMs - read.sentAtMs;
    if (isEarlyRead(read) || read.wave?.isEarly(read)) return this.#onEarly(link, read);
    // A reply that is small enough to be logged is always complete.
    const callEnded = body.length > LOGGED_REPLY_BYTES_MAX ? pagedReadEnds.get(read) : undefined;
    if (callEnded === undefined) return this.#resolve(link, read, body);
    link.pending.remove(read);
    read.resolve(body);
    void callEnded.then(() => this.#endings.resolve(read, body));
  }

  #onReadReply(link: NodeLink, operation: Operation, frame: FrameDecoder): void {
    if (operation.isLogged) acknowledgeLater(this.#parts, operation, frame.bodyEnd - frame.bodyStart);
    if (operation.wave?.isEarly(operation)) return this.#onEarly(link, operation);
    try {
      if (operation.shape === decoders.Shape.outline) return this.#onOutline(link, operation, frame);
      if (decoders.isFragmented(frame)) return this.#parts.fragments.begin(link, operation, decoders.bodyOf(frame));
      if (isEarlyRead(operation)) return this.#onEarly(link, operation);
      this.#resolveRead(link, operation, decoders.readGot(frame, operation.shape, operation.codec ?? this.#decode));
    } catch (error) {
      this.#reject(link, operation, decodeError(error));
    }
  }

  /** Resolves a read. If a `cached` read was served directly by the primary, its entry reports an age of 0. */
  #resolveRead(link: NodeLink, operation: Operation, result: unknown): void {
    const isAged = operation.cached !== null && operation.shape === decoders.Shape.entry && result !== null;
    this.#resolve(link, operation, isAged ? { ...(result as decoders.Entry<unknown>), staleMs: 0 } : result);
  }

  #onCopy(link: NodeLink, operation: Operation, { buffer, bodyStart, bodyEnd }: FrameDecoder): void {
    const { cached, shape } = operation;
    if (cached === null || !this.#cache?.accepts(cached, buffer, bodyStart, bodyEnd)) {
      link.pending.remove(operation);
      operation.flags = ReadsFlag.lease;
      return this.#parts.retryOnOtherNode(operation);
    }
    try {
      this.#resolve(
        link,
        operation,
        decoders.readCopy(buffer, bodyStart, bodyEnd, shape, operation.codec ?? this.#decode),
      );
    } catch (error) {
      this.#reject(link, operation, decodeError(error));
    }
  }

  /**
   * Handles a reply that describes a value's size and revision. If the request has no sink, any chunks that follow are
   * ignored.
   */
  #onOutline(link: NodeLink, operation: Operation, frame: FrameDecoder): void {
    const outline = decoders.readOutline(frame, operation.codec ?? this.#decode);
    if (operation.sink !== null && outline?.value === null) operation.sink.begin(link, outline);
    else this.#resolve(link, operation, outline);
  }

  #onFragment(link: NodeLink, operation: Operation, frame: FrameDecoder): void {
    if (operation.sink?.take(link, frame)) return this.#resolve(link, operation, null);
    const assembled = this.#parts.fragments.add(link, operation, frame);
    if (assembled === null) return;
    if (isEarlyRead(operation)) return this.#onEarly(link, operation);
    try {
      this.#resolveRead(
        link,
        operation,
        decoders.readAssembled(assembled, operation.shape, operation.codec ?? this.#decode),
      );
    } catch (error) {
      this.#reject(link, operation, decodeError(error));
    }
  }

  #onEarly(link: NodeLink, operation: Operation): void {
    link.pending.remove(operation);
    this.#retries.cameEarly(operation);
  }

  /** Repeats a logged read without a log entry. Its sequence number holds back the writes behind it until it ends. */
  #onDeclined(link: NodeLink, read: Operation): void {
    link.pending.remove(read);
    read.isLogged = false;
    read.attempts = 0;
    for (let use = read.keyUse; use !== null; use = use.sibling) use.pipelining = Pipelining.declined;
    this.#parts.retryOnOtherNode(read);
  }

  #onWriteReply(link: NodeLink, operation: Operation, frame: FrameDecoder): void {
    if (decoders.isEarlyRequest(operation, frame)) return this.#onEarly(link, operation);
    if (operation.isLogged) return this.#onDeclined(link, operation);
    try {
      this.#resolve(link, operation, decoders.readDone(frame, operation.shape));
    } catch (error) {
      this.#reject(link, operation, error as KeyvalError);
    }
  }

  /**
   * Handles the reply that a lock request has joined the wait queue. The node now tracks the request in that queue, so
   * its sequence number no longer counts as unacknowledged (L5). Otherwise, a long wait would stop the bounded window
   * of retained outcomes from advancing, and block the session's later writes (R22).
   */
  #onQueued(operation: Operation): void {
    // When a retry is queued again, its sequence number may be so old that it looks like a future one.
    if (!operation.queued) this.#parts.session.at(operation.partition).acknowledge(operation.sequence);
    operation.queued = true;
    operation.deadlineMs = operation.queuedUntilMs;
    operation.progress?.onQueued?.();
  }

  #onMoved(link: NodeLink, operation: Operation, frame: FrameDecoder): void {
    link.pending.remove(operation);
    if (operation.cached !== null && operation.chosenReplica === link) return this.#parts.retryOnOtherNode(operation);
    if (operation.isLogged && !decoders.movedUnknown(frame)) operation.attempts -= 1;
    operation.hasMissedReplica = true;
    this.#parts.router.moved(operation.partition, link, decoders.readMoved(frame));
    this.#retries.moved(operation, link, decoders.movedUnknown(frame));
  }

  #resolve(link: NodeLink, operation: Operation, result: unknown): void {
    link.pending.remove(operation);
    this.#endings.resolve(operation, result);
  }

  #reject(link: NodeLink, operation: Operation, error: KeyvalError): void {
    link.pending.remove(operation);
    this.#endings.reject(operation, error);
  }

  /** Handles an error reply (FAIL) from the node. */
  #onFail(link: NodeLink, operation: Operation, error: KeyvalError): void {
    link.pending.remove(operation);
    if (operation.row.callerRetries === 'if-rerouted') return this.#endings.reject(operation, error);
    const isStall = hasReason(error, 'store-stall');
    // Only the wait for the store can fail a read after it was logged.
    if (operation.isLogged && !isStall) operation.attempts -= 1;
    if (isStall && delaysRead(operation)) operation.storeWaitUntilMs = Number.NEGATIVE_INFINITY;
    if (error.code === 'KV_NO_SESSION') return this.#retries.sessionLost(operation, error);
    this.#retries.failed(operation, error);
  }
}

/** Decodes an error reply. It gets no stack, which would only show the socket's handlers. */
function readFailure(frame: FrameDecoder): KeyvalError {
  return withStackLimit(0, () => decodeFail(decoders.bodyOf(frame)));
}
