/** Finds the certificate authorities (CAs) whose expiry ends the validity of a node's certificate chain. */

import type { X509Certificate } from 'node:crypto';

/**
 * Returns the known CAs on the paths from a certificate to its root, starting with the first to expire.
 * There are two paths, because nodes prefer a trusted copy of an intermediate, as OpenSSL does, while clients that trust
 * only the root depend on the served copy.
 * @param chain The node's certificate, followed by the CAs that the node serves with it.
 */
export function authoritiesByExpiry(
  [leaf, ...served]: readonly [X509Certificate, ...X509Certificate[]],
  trusted: readonly X509Certificate[],
): X509Certificate[] {
  const ofNodes = pathFrom(leaf, (subject) => findIssuer(subject, trusted) ?? findIssuer(subject, served));
  const ofClients = pathFrom(leaf, (subject) => {
    const known = findIssuer(subject, trusted);
    return known !== undefined && isIssuedBy(known, known) ? known : (findIssuer(subject, served) ?? known);
  });
  return [...ofNodes, ...ofClients].sort(compareExpiry);
}

/** Returns the CAs above `leaf`, up to a root or to the last one whose issuer is unknown. */
function pathFrom(
  leaf: X509Certificate,
  issuerOf: (subject: X509Certificate) => X509Certificate | undefined,
): X509Certificate[] {
  const path: X509Certificate[] = [];
  for (let subject = leaf; !isIssuedBy(subject, subject);) {
    const issuer = issuerOf(subject);
    if (issuer === undefined || path.includes(issuer)) break;
    path.push(issuer);
    subject = issuer;
  }
  return path;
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
