/**
 * Formats and parses the error for a lock request that arrives too soon after a restart or data loss. Until all earlier
 * leases have expired, such requests fail with KV_NO_QUORUM (R9). Released nodes report the remaining time only in the
 * message, so the start of the message is part of the protocol.
 */
import type { KeyvalError } from '../errors.ts';
import { LEASE_MS_MAX } from './limits.ts';

const MESSAGE_PREFIX = /^no lock is granted for another (\d+) s/;
const MS_PER_SECOND = 1000;

export function tooEarlyText(ms: number): string {
  return `no lock is granted for another ${Math.ceil(ms / MS_PER_SECOND)} s (at most 1.2 times --max-lease): clients may still hold locks that were granted before the cluster restarted or lost data; there is no wait after a graceful shutdown with no lock held, or in a cluster bootstrapped with --new or with empty state directories`;
}

/**
 * Returns the number of milliseconds until the cluster grants locks again, capped at the maximum lease. Returns null if
 * the error has another cause.
 */
export function tooEarlyMs({ code, message }: KeyvalError): number | null {
  const seconds = code === 'KV_NO_QUORUM' ? MESSAGE_PREFIX.exec(message)?.[1] : undefined;
  return seconds === undefined ? null : Math.min(Number(seconds) * MS_PER_SECOND, LEASE_MS_MAX);
}
