/**
 * Decides what happens after a failed attempt. The request is retried if that is safe and its deadline allows.
 *
 * Reads and rejected requests can always be resent (R24). A write that has been sent keeps its sequence number, and its
 * outcome is replicated with the data, so no primary can apply it twice (R22). If the session has meanwhile lost its
 * attachment to the partition, the outcome cannot be determined and the write fails with KV_AMBIGUOUS.
 *
 * A KV_AMBIGUOUS reply from a node is final. When a retry could still determine the outcome, the node replies with a
 * redirect (MOVD) instead.
 */

import { hasReason, hasTrait, KeyvalError } from '../../errors.ts';
import * as op from '../../protocol/opcode.ts';
import { PENDING_EPOCH } from '../../protocol/write.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { RequestParts } from './dispatcher.ts';
import { retried } from './error-classification.ts';
import type { Operation } from './operation.ts';
import { NO_SEQUENCE } from './session.ts';

export class Retries {
  readonly #parts: RequestParts;

  constructor(parts: RequestParts) {
    this.#parts = parts;
  }

  /** Retries or rejects a request whose latest attempt failed with `error`. */
  failed(operation: Operation, error: KeyvalError): void {
    const { endings } = this.#parts;
    if (operation.done) return endings.forget(operation);
    operation.lastError = error;
    const certain = error.outcome === 'not-done' && error.code !== 'KV_NO_SESSION';
    if (error.outcome === 'unknown') operation.unknown = true;
    // The code that acquires the lock retries it later.
    if (hasReason(error, 'too-early')) return endings.reject(operation, error);
    const { callerRetries } = operation.row;
    if (callerRetries === 'if-rejected' || (callerRetries === 'if-overloaded' && error.code === 'KV_OVERLOADED'))
      return endings.reject(operation, error);
    // A node reports a stalled store only after it has waited longer than a failover takes.
    const storeWaitUntilMs = operation.failsFast ? -Infinity : (operation.storeWaitUntilMs ?? Infinity);
    if (hasReason(error, 'store-stall') && this.#parts.clock.monotonicMs() >= storeWaitUntilMs)
      return endings.reject(operation, error);
    if (retried(error.code) && !(operation.once && error.code === 'KV_NO_QUORUM')) return this.#retryLater(operation);
    if (operation.unknown && certain && !hasTrait(error.code, 'committed'))
      return endings.rejectUnknown(operation, error.message);
    endings.reject(operation, error);
  }

  /** Repeats a request that has overtaken an earlier one on its key or in its wave (R29, R32). The attempt had no effect. */
  cameEarly(operation: Operation): void {
    const { order, waiting } = this.#parts;
    operation.attempts -= 1;
    waiting.add(operation);
    if (order.mayRepeatNow(operation, waiting)) waiting.wake([operation]);
  }

  /** Fails a write that would need a retry, because its value was streamed and cannot be sent again. */
  cannotRepeat(write: Operation): void {
    const { endings } = this.#parts;
    const { code, message } = write.lastError ?? new KeyvalError('KV_NO_SESSION', 'the session was lost');
    if (write.unknown) return endings.rejectUnknown(write, message);
    endings.reject(write, new KeyvalError(code, `${message}; send the value again`, { outcome: 'not-done' }));
  }

  /** Retries or rejects a request that was in flight when its connection broke. */
  interrupted(operation: Operation, error: KeyvalError): void {
    if (!this.#abandonAttempt(operation, error)) return;
    if (operation.link !== null) return this.#parts.endings.reject(operation, error);
    this.#onContactLost(operation, true);
    this.#retryLater(operation);
  }

  /**
   * Handles a request that is still pending on `link` although that node is no longer the primary. Returns true if the
   * request should be sent to the new primary.
   */
  onPrimaryChanged(operation: Operation, link: NodeLink): boolean {
    const error = new KeyvalError('KV_MOVED', `${link.endpoint} is no longer the primary of the partition`);
    if (!this.#abandonAttempt(operation, error)) return false;
    this.#onContactLost(operation, true);
    return true;
  }

  /**
   * Handles a redirect (MOVD) from a node that is not the primary. `isUnknown` is true if the node was still the
   * primary when the request arrived and may have appended it to its log.
   */
  moved(operation: Operation, link: NodeLink, isUnknown: boolean): void {
    const error = new KeyvalError('KV_MOVED', `${link.endpoint} is not the primary of the partition`);
    if (operation.done) return this.#parts.endings.forget(operation);
    if (operation.link !== null) return this.#parts.endings.reject(operation, error);
    operation.lastError = error;
    this.#onContactLost(operation, isUnknown);
    this.#retryLater(operation);
  }

  /**
   * Cleans up after an attempt that will get no reply. Returns false if the request has already ended or cannot be
   * retried on another connection.
   */
  #abandonAttempt(operation: Operation, error: KeyvalError): boolean {
    const { endings, fragments } = this.#parts;
    fragments.forget(operation);
    if (operation.done) endings.forget(operation);
    else if (operation.row.callerRetries === 'if-rerouted') endings.reject(operation, error);
    else {
      operation.lastError = error;
      return true;
    }
    return false;
  }

  /**
   * Records that a request has lost contact with its primary. A write may now have an unknown outcome, and a queued
   * lock request falls back to the normal request timeout because it may no longer be queued.
   */
  #onContactLost(operation: Operation, isUnknown: boolean): void {
    if (isUnknown && operation.row.mutates) operation.unknown = true;
    this.#resetQueuedDeadline(operation);
  }

  #resetQueuedDeadline(operation: Operation): void {
    if (operation.queued && operation.deadlineMs === operation.queuedUntilMs)
      operation.deadlineMs = this.#parts.clock.monotonicMs() + operation.timeoutMs;
  }

  sessionLost(operation: Operation, error: KeyvalError): void {
    const { session, endings } = this.#parts;
    if (operation.body !== null) return endings.reject(operation, error); // The body specifies its own session.
    const { partition } = operation;
    if (session.at(partition).is(operation.attachEpoch, operation.attachOperation))
      this.#parts.attachmentLost(partition, error.message);
    const isFirstWrite = operation.attachEpoch === PENDING_EPOCH;
    if (!isFirstWrite) operation.lastError = error;
    if (operation.opcode !== op.CNCL && operation.opcode !== op.WANT && !this.startOver(operation)) return;
    this.#retryLater(operation);
    // A rejected ticket needs no backoff, because the write is pipelined only once (R31).
    if (isFirstWrite) this.#parts.waiting.wake([operation]);
  }

  /**
   * Resets a request so that it can be sent again after the session has lost its attachment to the partition. If the
   * request is a write with an unknown outcome, rejects it with KV_AMBIGUOUS and returns false. Lock requests can
   * always restart, because any lock that was granted was lost with the attachment.
   */
  startOver(operation: Operation): boolean {
    if (operation.isLogged) return true; // The sender decides whether it may be repeated.
    if (operation.unknown && operation.opcode !== op.LCKK) {
      this.#parts.endings.rejectUnknown(operation, 'the session was lost before the reply arrived');
      return false;
    }
    operation.sequence = NO_SEQUENCE;
    operation.attempts = 0;
    operation.unknown = false;
    this.#resetQueuedDeadline(operation);
    operation.queued = false;
    return true;
  }

  #retryLater(operation: Operation): void {
    if (operation.done) this.#parts.endings.forget(operation);
    else this.#parts.waiting.retryLater(operation);
  }
}
