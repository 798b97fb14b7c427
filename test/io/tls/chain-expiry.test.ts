/** Tests which CA limits the validity of a certificate chain. */
import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import test from 'ava';
import { authoritiesByExpiry } from '../../../src/io/tls/chain-expiry.ts';
import { createCertificate, type Issuer } from '../../../src/io/tls/x509.ts';

function issue(
  commonName: string,
  days: number,
  issuer: Issuer | null = null,
  privateKey = generateKeyPairSync('ed25519').privateKey,
): Issuer {
  const text = createCertificate({ commonName, days, role: 'authority', hosts: [] }, privateKey, issuer);
  return { certificate: new X509Certificate(text), privateKey };
}

const root = issue('root', 20);
const renewed = issue('root', 900, null, root.privateKey);
const [brief, lasting] = [issue('brief', 10, root), issue('lasting', 500, root)];
const extended = issue('brief', 400, root, brief.privateKey);
const older = issue('older', 2);
const crossSigned = issue('root', 5, older, root.privateKey);

const CASES: readonly (readonly [string, issuer: Issuer | null, served: Issuer[], trusted: Issuer[], Issuer | null])[] =
  [
    ['can be a served intermediate', brief, [brief], [root], brief],
    ['can be a served intermediate whose trusted copy was renewed', brief, [brief], [root, extended], brief],
    ['can be a trusted intermediate whose served copy was renewed', brief, [extended], [root, brief], brief],
    ['is not an intermediate whose copies were all renewed', brief, [extended], [renewed, brief, extended], extended],
    ['can be the root above a served intermediate', lasting, [lasting], [root], root],
    ['can be the root above a trusted intermediate', lasting, [], [lasting, root], root],
    ['is not an unrelated CA, even of the same name', root, [older], [issue('root', 1), root, issue('root', 99)], root],
    ['is not one that was renewed with the same key', root, [root], [root, renewed, root], renewed],
    ['is not one that has cross-signed a trusted root', root, [crossSigned], [older, root], root],
    [
      'is found if two CAs have signed each other',
      root,
      [crossSigned, issue('older', 9, root, older.privateKey)],
      [],
      crossSigned,
    ],
    ['is null for a self-signed certificate', null, [], [root], null],
    ['is null if the issuer is unknown', root, [], [older], null],
  ];

for (const [title, issuer, served, trusted, expected] of CASES)
  test(`the first CA to expire ${title}`, (t) => {
    const certificatesOf = (all: Issuer[]) => all.map(({ certificate }) => certificate);
    const [found = null] = authoritiesByExpiry(
      [issue('node', 1, issuer).certificate, ...certificatesOf(served)],
      certificatesOf(trusted),
    );
    t.is(found, expected?.certificate ?? null);
  });
