/** Finds the certificate authority (CA) whose expiry ends the validity of a node's certificate chain. */

import type { X509Certificate } from 'node:crypto';

/**
 * Returns the first CA to expire on the path from a certificate to its root, or null if none of its issuers is known.
 * Like OpenSSL, it prefers a trusted issuer to one that the node serves. The path continues above a trusted
 * intermediate, because clients may trust only the root.
 * @param chain The node's certificate, followed by the CAs that the node serves with it.
 */
export function firstExpiringAuthority(
  [leaf, ...served]: readonly [X509Certificate, ...X509Certificate[]],
  trusted: readonly X509Certificate[],
): X509Certificate | null {
  const path: X509Certificate[] = [];
  for (let subject = leaf; !isIssuedBy(subject, subject); ) {
    const issuer = findIssuer(subject, trusted) ?? findIssuer(subject, served);
    if (issuer === undefined || path.includes(issuer)) break;
    path.push(issuer);
    subject = issuer;
  }
  return path.sort(compareExpiry)[0] ?? null;
}

/**
 * Returns the candidate that issued `subject`, if any. A CA that was renewed with the same key matches twice, in which
 * case the certificate that expires last is returned.
 */
function findIssuer(subject: X509Certificate, candidates: readonly X509Certificate[]): X509Certificate | undefined {
  const issuers = candidates.filter((one) => isIssuedBy(subject, one) && one.validFromDate.getTime() <= Date.now());
  return issuers.sort(compareExpiry).at(-1);
}

function isIssuedBy(subject: X509Certificate, issuer: X509Certificate): boolean {
  return subject.checkIssued(issuer) && subject.verify(issuer.publicKey);
}

function compareExpiry(one: X509Certificate, other: X509Certificate): number {
  return one.validToDate.getTime() - other.validToDate.getTime();
}
