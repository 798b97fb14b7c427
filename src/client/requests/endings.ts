/** Completes requests. Each request is resolved or rejected exactly once, and all client state for it is released. */
import { KeyvalError, rejectWithCaller, withStackLimit } from '../../errors.ts';
import { ATOM, CNCL, GETK, MGET } from '../../protocol/opcode.ts';
import type { CachedReads } from '../cache/cached-reads.ts';
import type { FragmentedReplies } from '../connection/fragmented-replies.ts';
import { Shape } from '../connection/reply-decoders.ts';
import { locksOf } from '../input/fence.ts';
import { withKeyInMessage, withLocksInMessage, withNameInMessage } from '../input/key-in-errors.ts';
import type { CallOrder } from '../order/call-order.ts';
import { ambiguous, isHandledByCaller, leavesWriteInDoubt, toPublicError } from './error-classification.ts';
import { Operation } from './operation.ts';
import { type Attachment, NO_SEQUENCE, type Session, sequenceBytes } from './session.ts';
import type { Waiting } from './waiting.ts';

export const FAILURES_PER_CANCEL: number = 2 ** 20;

const ignore = (): void => undefined;

export class Endings {
  readonly #session: Session;
  readonly #waiting: Waiting;
  readonly #fragments: FragmentedReplies;
  readonly #cache: CachedReads | null;
  readonly #order: CallOrder;
  /** The number of requests that have been submitted and have not completed yet. */
  active = 0;
  /** The number of completed requests whose promises have not settled yet. */
  #settling = 0;

  constructor(
    session: Session,
    waiting: Waiting,
    fragments: FragmentedReplies,
    cache: CachedReads | null,
    order: CallOrder,
  ) {
    this.#order = order;
    this.#cache = cache;
    this.#session = session;
    this.#waiting = waiting;
    this.#fragments = fragments;
  }

  resolve(operation: Operation, result: unknown): void {
    this.forget(operation, true);
    if (operation.done) return;
    operation.done = true;
    if (result === null && operation.opcode === GETK && operation.sink === null)
      this.#cache?.lastValues?.invalidate(operation.key);
    if (this.#settling > 0 && operation.caller !== null) void this.#settleInOrder(operation.resolve, result);
    else operation.resolve(result);
  }

  /**
   * Resolves a request after the two microtasks that `rejectWithCaller` takes, so that a success never overtakes an
   * earlier failure.
   */
  async #settleInOrder(resolve?: Operation['resolve'], result?: unknown): Promise<void> {
    this.#settling += 1;
    await Promise.resolve().then();
    this.#settling -= 1;
    resolve?.(result);
  }

  /**
   * Fails the request with `reason`, or with KV_AMBIGUOUS if an earlier attempt may still take effect (R24). A reason
   * that `isFromCaller` retains its code.
   */
  reject(operation: Operation, reason: KeyvalError, isFromCaller = false): void {
    const reported = isFromCaller || isHandledByCaller(operation, reason) ? reason : toPublicError(reason);
    const error = leavesWriteInDoubt(operation, reason) ? ambiguous(operation, reason.message) : reported;
    if (error.outcome === 'unknown' && this.#session.ordersAmbiguousWrites)
      this.attachmentOf(operation)?.holdWritesBehind(operation.sequence);
    if (error === reported && !isFromCaller && !operation.unknown) this.#countFailure(operation, error);
    this.forget(operation);
    if (operation.done) return;
    operation.done = true;
    const { fence } = operation;
    // Once a request has been sent, its caller is no longer on the stack.
    const failure = withStackLimit(operation.attempts > 0 ? 0 : 1, () => {
      const named = withRequestKey(error, operation);
      return error.code === 'KV_FENCED' && fence !== null ? withLocksInMessage(named, locksOf(fence)) : named;
    });
    if (operation.caller !== null) {
      rejectWithCaller(operation.caller, failure);
      void this.#settleInOrder();
    }
    operation.reject(failure); // The drain may be observing this function.
  }

  /**
   * Occasionally cancels a write that has already failed. Errors get no log entry, so 2^31 of them in a row would make
   * the next write look like an old one (R22). A cancellation is logged, and advances the session's window on the node.
   */
  #countFailure(failed: Operation, { outcome, code }: KeyvalError): void {
    const attachment = this.attachmentOf(failed);
    if (attachment === null || failed.done || outcome === 'unknown' || code === 'KV_CLOSED') return;
    attachment.failures += 1;
    if (attachment.failures < FAILURES_PER_CANCEL) return;
    attachment.failures = 0;
    const { key, sequence, deadlineMs, attachEpoch, attachOperation } = failed;
    const cancel = new Operation(
      CNCL,
      key,
      sequenceBytes(sequence),
      deadlineMs + this.#session.leaseMs,
      ignore,
      ignore,
    );
    this.#waiting.retryLater(
      Object.assign(cancel, { attachEpoch, attachOperation, shape: Shape.nothing, released: true }),
    );
  }

  rejectUnknown(operation: Operation, why: string): void {
    this.reject(operation, ambiguous(operation, why));
  }

  /**
   * Rejects a request because the client is closing. A write that has already been sent fails with KV_AMBIGUOUS, and
   * any other request with KV_CLOSED.
   */
  abandon(operation: Operation): void {
    operation.cancelRetry();
    if (operation.unknown || (operation.attempts > 0 && operation.row.mutates))
      this.rejectUnknown(operation, 'the client was closed');
    else this.reject(operation, new KeyvalError('KV_CLOSED', 'the client was closed'));
  }

  /** Releases the state held for a request, such as its abort listener, partial reply and sequence number. */
  forget(operation: Operation, hasSucceeded = false): void {
    this.#waiting.delete(operation);
    this.#fragments.forget(operation);
    if (!operation.released) {
      operation.released = true;
      this.active -= 1;
      this.#cache?.ended(operation);
      this.#order.leave(operation, hasSucceeded);
    }
    operation.unlisten?.();
    operation.unlisten = null;
    this.attachmentOf(operation)?.acknowledge(operation.sequence);
  }

  /** Returns the current attachment if the request holds one of its sequence numbers. */
  attachmentOf(operation: Operation): Attachment | null {
    if (operation.sequence === NO_SEQUENCE || operation.queued) return null;
    const attachment = this.#session.at(operation.partition);
    return attachment.is(operation.attachEpoch, operation.attachOperation) ? attachment : null;
  }
}

/**
 * Returns whether the message of `error` should name the key that routes the request. If a request has several keys,
 * the error may concern any of them, so that key would mislead. A transaction is identified by its first key, unless
 * the node has already named a forbidden key.
 */
export function namesFirstKey(
  { opcode, row, body }: Pick<Operation, 'opcode' | 'row' | 'body'>,
  error: KeyvalError,
): boolean {
  if (row.keys === null) return body === null;
  return (opcode === ATOM || opcode === MGET) && error.code !== 'KV_FORBIDDEN';
}

/** Returns the error with the request's key. Only an error about a single key gets the property `key`. */
export function withRequestKey(error: KeyvalError, operation: Operation): KeyvalError {
  if (!namesFirstKey(operation, error)) return error;
  const { row, key } = operation;
  return row.keys === null ? withKeyInMessage(error, key) : withNameInMessage(error, key);
}
