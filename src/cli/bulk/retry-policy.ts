/** The retry policy of the bulk commands: which errors are transient, and the default of `--retry-for`. */
import { type Code, codes, hasReason, type KeyvalError } from '../../errors.ts';

export const DEFAULT_RETRY_FOR_MS = 60_000;

/**
 * Returns true if an error is worth retrying. That includes an unknown outcome, because storing a row is idempotent.
 */
export function isTransient(code: Code): boolean {
  return codes[code].retryable || code === 'KV_AMBIGUOUS';
}

/**
 * Returns true if the error says that a partition rejects writes because its nodes restarted. Retrying does not help.
 */
export function reportsRestart(error: KeyvalError): boolean {
  return error.code === 'KV_RESTARTED' || hasReason(error, 'restarted');
}
