/** The times at which a node checks rejected TLS files again. */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import test from 'ava';
import { validityTimes } from '../../../src/io/tls/node-certificate.ts';
import { Certificates } from '../../../tools/certificates.ts';

test('they are the start and end of the certificate and its authority, and a damaged file has none', (t) => {
  using certificates = new Certificates();
  const { authority } = certificates;
  const cert = readFileSync(authority.node(['localhost'], 1).cert, 'utf8');
  const ca = readFileSync(authority.cert, 'utf8');
  const expected = [cert, ca]
    .map((text) => new X509Certificate(text))
    .flatMap(({ validFrom, validTo }) => [Date.parse(validFrom), Date.parse(validTo)]);
  t.deepEqual(validityTimes([cert, 'key', ca]), expected);
  t.deepEqual(validityTimes([cert.slice(0, 100), 'key', ca]), []);
});
