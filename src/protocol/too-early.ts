/**
 * R9: while holders of a former incarnation may believe in their locks, LCKK is refused with KV_NO_QUORUM. Released nodes say
 * only in words for how long, so the beginning of the text is part of the protocol.
 */
import type { KeyvalError } from '../errors.ts';
import { LEASE_MS_MAX } from './limits.ts';

const BEGINNING = /^no lock is granted for another (\d+) s/;
const MS_PER_SECOND = 1000;

export function tooEarlyText(ms: number): string {
  return `no lock is granted for another ${Math.ceil(ms / MS_PER_SECOND)} s (at most 1.2 times --max-lease): clients may still believe in locks that a former incarnation of the cluster granted; there is no wait after an orderly stop with no lock held, or in a cluster bootstrapped with --new or with empty state directories`;
}

/** For how long at most no lock is granted, never longer than a lease can be; null: the error is about something else. */
export function tooEarlyMs({ code, message }: KeyvalError): number | null {
  const seconds = code === 'KV_NO_QUORUM' ? BEGINNING.exec(message)?.[1] : undefined;
  return seconds === undefined ? null : Math.min(Number(seconds) * MS_PER_SECOND, LEASE_MS_MAX);
}
