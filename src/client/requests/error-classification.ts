/**
 * Classifies request errors: whether the request can be retried, whether it may have taken effect (R24), and whether an
 * outage explains the error, which recipes and registrations outlast.
 */

import { type Code, hasTrait, KeyvalError } from '../../errors.ts';
import * as op from '../../protocol/opcode.ts';
import { VINE_COMMAND, VineCommand } from '../../protocol/vine-codec.ts';
import type { BackoffPolicy } from '../../waiting.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import type { Operation } from './operation.ts';

/** Creates the KV_AMBIGUOUS error for a request that may or may not have taken effect. */
export function ambiguous(operation: Operation, why: string): KeyvalError {
  const text = `the request may or may not have taken effect: ${why}`;
  return new KeyvalError('KV_AMBIGUOUS', text, { cause: operation.lastError });
}

/** Returns true if a request that fails with `code` is retried until its deadline. */
export function retried(code: Code): boolean {
  return hasTrait(code, 'retried');
}

/** Returns true if the `failFast` option applies to the request. */
export function mayFailFast({ row, timeoutMs }: Operation): boolean {
  return row.mayFailFast === 'if-timed' ? timeoutMs !== 0 : row.mayFailFast === 'always';
}

/** The codes that only steer the client's retries, each with the documented outage code that an application gets. */
export const PUBLIC_CODES: Readonly<Partial<Record<Code, Code>>> = {
  KV_MOVED: 'KV_NO_QUORUM',
  KV_NO_SESSION: 'KV_NO_QUORUM',
  KV_STOPPING: 'KV_UNREACHABLE',
};

/** Returns the error that an application gets when the client stops retrying after `cause`. */
export function toPublicError(cause: KeyvalError): KeyvalError {
  const code = PUBLIC_CODES[cause.code];
  if (code === undefined) return cause;
  return new KeyvalError(code, `${cause.message}; if a retry fails too, check 'keyval status'`, { cause });
}

/** Returns true if the code that submitted the request acts on `error`, because it chose the node or the session. */
export function isHandledByCaller({ row, link, body, isLarge }: Operation, { code }: KeyvalError): boolean {
  if (row.callerRetries === 'if-rerouted') return true;
  return code === 'KV_MOVED' ? link !== null && !isLarge : code === 'KV_NO_SESSION' && body !== null;
}

/**
 * Returns true if `error` claims that a write did nothing although it only describes the latest attempt, and an earlier
 * one got no reply. Lock requests are exempt, because the client cancels a failed one until the primary has logged the
 * cancellation (L5).
 */
export function leavesWriteInDoubt({ opcode, row, unknown }: Operation, { code, outcome }: KeyvalError): boolean {
  return unknown && outcome === 'not-done' && !hasTrait(code, 'committed') && row.mutates && opcode !== op.LCKK;
}

/** Returns true if an in-flight request can be resent transparently on a new connection to the same node. */
export function survivesNewConnection({ row, link, body, sink, source }: Operation): boolean {
  switch (row.resend) {
    case 'always':
      return true;
    case 'if-routed':
      return link === null && sink === null && source === null;
    case 'if-gossip-read':
      return body?.[VINE_COMMAND] !== VineCommand.set;
    case 'never':
      return false;
  }
}

/** The delays between the attempts of one step during an outage. */
export const OUTAGE_BACKOFF: BackoffPolicy = { baseMs: 50, capMs: 2000 };

/** Returns true if a failover, a network failure or the loss of a lock explains the error. */
export function isOutage(error: unknown): boolean {
  return error instanceof KeyvalError && hasTrait(error.code, 'outage');
}

/** Returns `error` and the errors that it wraps, as far as they are errors of keyval. */
export function keyvalErrorsIn(error: unknown): KeyvalError[] {
  const errors = new Set([error]);
  for (const one of errors) {
    // In Jest's sandbox, the errors of Node.js, such as an AbortError, are not instances of the global `Error`.
    if (!(one instanceof Error || Error.isError(one))) continue;
    // The cause of a keyval error may be the failure of an earlier attempt. For these codes, it is the reason.
    if (!(one instanceof KeyvalError) || one.code === 'KV_LOCK_BUSY' || one.code === 'KV_FENCED') errors.add(one.cause);
    if (one instanceof AggregateError) for (const part of one.errors) errors.add(part);
  }
  return [...errors].filter((one) => one instanceof KeyvalError);
}

export function isUnavailable({ code }: KeyvalError): boolean {
  return hasTrait(code, 'unavailable');
}

/** During an outage, failures come in quick succession. At most one in this time is reported as a warning. */
export const WARNING_INTERVAL_MS = 60_000;

/** Returns a function that reports failures as warnings with the message from `describe`, at most once per minute. */
export function limitWarnings(
  clock: ClientPorts['clock'],
  warn: (error: KeyvalError) => void,
  describe: (cause: KeyvalError) => string,
): (cause: KeyvalError) => void {
  let quietUntilMs = Number.NEGATIVE_INFINITY;
  return (cause) => {
    if (clock.monotonicMs() < quietUntilMs) return;
    quietUntilMs = clock.monotonicMs() + WARNING_INTERVAL_MS;
    warn(new KeyvalError(cause.code, describe(cause), { cause: cause.code === 'KV_CALLBACK' ? cause.cause : cause }));
  };
}
