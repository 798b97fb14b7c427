/**
 * Formats and parses the error for a session lease that is outside the cluster's limits. Released nodes report the
 * limit only in this message, so its wording is part of the protocol.
 */
import type { KeyvalError } from '../errors.ts';
import { LEASE_MS_MIN } from './limits.ts';

const REJECTION = /^a lease of \d+ ms; \d+ to (\d+) are allowed/;

export function leaseRejectionText(leaseMs: number, limitMs: number): string {
  return `a lease of ${leaseMs} ms; ${LEASE_MS_MIN} to ${limitMs} are allowed (--max-lease)`;
}

/** Returns the longest lease that the cluster allows, or null if the error is not the rejection of a lease. */
export function leaseLimitIn({ code, message }: KeyvalError): number | null {
  const limitMs = code === 'KV_BAD_REQUEST' ? Number(REJECTION.exec(message)?.[1]) : Number.NaN;
  return limitMs >= LEASE_MS_MIN ? limitMs : null;
}
