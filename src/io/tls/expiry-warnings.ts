/**
 * Decides when the expiry of a certificate deserves a warning. The log, the status, the metrics and the example alerts
 * all follow these times.
 */

import type { X509Certificate } from 'node:crypto';

export type Validity = Pick<X509Certificate, 'validFromDate' | 'validToDate'>;

const DAY_MS = 86_400_000;
/** The time that an operator gets to renew a certificate by hand. */
const NOTICE_MS = 14 * DAY_MS;
const AUTHORITY_NOTICE_MS = 30 * DAY_MS;
const LONG_LIFETIME_MS = 100 * DAY_MS;
/** Every certificate causes a warning during this last fraction of its lifetime. */
const FRACTION_MIN = 0.05;
/** Automatic renewal usually leaves a third of the lifetime, and must not cause a warning. */
const FRACTION_MAX = 0.25;

function lifetimeMsOf({ validFromDate, validToDate }: Validity): number {
  return validToDate.getTime() - validFromDate.getTime();
}

/** Returns true if a certificate is valid so briefly that a program must be renewing it. */
export function isShortLived(certificate: Validity): boolean {
  return lifetimeMsOf(certificate) <= NOTICE_MS;
}

/** Returns true if a certificate is valid for longer than those that programs usually renew, which is 90 days. */
export function isLongLived(certificate: Validity): boolean {
  return lifetimeMsOf(certificate) > LONG_LIFETIME_MS;
}

/** Returns the Unix time in milliseconds after which a node or client certificate expires soon. */
export function warningStartMs(certificate: Validity): number {
  const lifetimeMs = lifetimeMsOf(certificate);
  const noticeMs = isShortLived(certificate) ? 0 : Math.min(NOTICE_MS, FRACTION_MAX * lifetimeMs);
  return certificate.validToDate.getTime() - Math.max(noticeMs, FRACTION_MIN * lifetimeMs);
}

/**
 * Returns the Unix time in milliseconds after which a CA in the chain of `leaf` expires soon. A short-lived CA that
 * lasts as long as the leaf needs no more notice than a leaf, because the leaf's renewal brings the next CA.
 */
export function authorityWarningStartMs(authority: Validity, leaf: Validity): number {
  if (isShortLived(authority) && authority.validToDate >= leaf.validToDate) return warningStartMs(authority);
  return authority.validToDate.getTime() - AUTHORITY_NOTICE_MS;
}
