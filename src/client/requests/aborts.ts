/** Helpers that let a caller's AbortSignal cancel a request. */

import { onAbort } from '../../base/abort-listeners.ts';
import { captureStack, KeyvalError } from '../../errors.ts';
import type { Dispatcher } from './dispatcher.ts';
import type { Operation } from './operation.ts';

/**
 * Aborts `operation` when `signal` fires. If the signal has already fired, rejects the operation with KV_ABORTED and
 * returns false.
 */
export function listen(dispatcher: Dispatcher, operation: Operation, signal: AbortSignal): boolean {
  if (signal.aborted) {
    operation.reject(abortedError(signal));
    return false;
  }
  operation.unlisten = onAbort(signal, () => dispatcher.abort(operation, signal.reason));
  return true;
}

/**
 * Checks that the caller has not aborted a request that is about to be sent.
 * @throws KeyvalError KV_ABORTED if `signal` has already fired.
 */
export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw abortedError(signal);
}

function abortedError({ reason: cause }: AbortSignal): KeyvalError {
  return new KeyvalError('KV_ABORTED', 'the request was aborted before it was sent', { cause });
}

/** Returns a signal that aborts as soon as either of the two signals does, or undefined if both are undefined. */
export function combineSignals(one: AbortSignal | undefined, other: AbortSignal | undefined): AbortSignal | undefined {
  return one !== undefined && other !== undefined ? AbortSignal.any([one, other]) : (one ?? other);
}

/** Returns a callback's error. The reason of the holder's signal comes from an event, so it gets the current stack. */
export function addCallerToReason(error: unknown, holder: { readonly signal: AbortSignal } | undefined): unknown {
  return error instanceof KeyvalError && error === holder?.signal.reason ? captureStack(error) : error;
}
