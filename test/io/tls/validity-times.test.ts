/** The times at which a node checks rejected TLS files again. */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import test from 'ava';
import { validityTimes } from '../../../src/io/tls/node-certificate.ts';
import { Certificates } from '../../../tools/certificates.ts';

test('validityTimes returns the start and expiry of the certificate and its CA, and nothing for a corrupt file', (t) => {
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

test('new certificates and their CA are valid on a machine whose clock is an hour behind', (t) => {
  const beforeMs = Date.now();
  using certificates = new Certificates();
  const { authority } = certificates;
  const [node, client] = [authority.node(['localhost'], 1), authority.client('ann', 1)];
  for (const { cert } of [authority, node, client]) {
    const { validFromDate, validToDate } = new X509Certificate(readFileSync(cert));
    t.true(validFromDate.getTime() <= Date.now() - 3_600_000, cert);
    // Certificates store their times in full seconds.
    t.true(validToDate.getTime() > beforeMs + 86_400_000 - 1000, cert);
  }
});
