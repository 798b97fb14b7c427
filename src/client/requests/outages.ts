/** Lets recipes and registrations outlast an outage: recognizes its errors, and spaces the attempts. */

import { type Code, KeyvalError } from '../../errors.ts';
import type { BackoffPolicy } from '../../waiting.ts';
import type { ClientPorts } from '../connection/node-link.ts';

/** The delays between the attempts of one step during an outage. */
export const OUTAGE_BACKOFF: BackoffPolicy = { baseMs: 50, capMs: 2000 };

/** Returns true if a failover, a network failure or the loss of a lock explains the error. */
export function isOutage(error: unknown): boolean {
  if (!(error instanceof KeyvalError) || error.code === 'KV_LOCK_BUSY' || error.code === 'KV_OUT_OF_MEMORY')
    return false;
  return error.retryable || error.outcome === 'unknown' || error.code === 'KV_FENCED';
}

/** The codes with which a call fails if the cluster does not serve it, or does not renew its lock, in time. */
const UNAVAILABLE_CODES: ReadonlySet<Code> = new Set([
  'KV_UNREACHABLE',
  'KV_NO_QUORUM',
  'KV_DEADLINE',
  'KV_AMBIGUOUS',
  'KV_MOVED',
  'KV_STOPPING',
  'KV_NO_SESSION',
  'KV_OVERLOADED',
  'KV_LOCK_LOST',
]);

/** Returns `error` and the errors that it wraps, as far as they are errors of keyval. */
export function keyvalErrorsIn(error: unknown): KeyvalError[] {
  const errors = new Set([error]);
  for (const one of errors) {
    if (!(one instanceof Error)) continue;
    // The cause of a keyval error may be the failure of an earlier attempt. For these codes, it is the reason.
    if (!(one instanceof KeyvalError) || one.code === 'KV_LOCK_BUSY' || one.code === 'KV_FENCED') errors.add(one.cause);
    if (one instanceof AggregateError) for (const part of one.errors) errors.add(part);
  }
  return [...errors].filter((one) => one instanceof KeyvalError);
}

export function isUnavailable({ code }: KeyvalError): boolean {
  return UNAVAILABLE_CODES.has(code);
}

/** During an outage, failures come in quick succession. At most one in this time is reported as a warning. */
const WARNING_INTERVAL_MS = 60_000;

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
    warn(new KeyvalError(cause.code, describe(cause), { cause }));
  };
}
