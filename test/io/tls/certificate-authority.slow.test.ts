/** The certificates that keyval issues, checked by the parser of Node.js and by the openssl program. */
import { execFileSync } from 'node:child_process';
import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { copyFileSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { CertificateAuthority, type Issued } from '../../../src/io/tls/certificate-authority.ts';
import { needs } from '../../helpers/needs.ts';
import { folderFor } from '../../helpers/notes.ts';

const DAY_MS = 86_400_000;

function parse({ cert }: Issued): X509Certificate {
  return new X509Certificate(readFileSync(cert));
}

function openssl(...args: string[]): string {
  return execFileSync('openssl', args, { encoding: 'utf8', stdio: 'pipe' });
}

test('the CA issues node certificates and client certificates, each valid only for its own purpose', (t) => {
  const authority = CertificateAuthority.create(folderFor(t));
  const [root, node, client] = [parse(authority), parse(authority.node(['a'], 1)), parse(authority.client('ann', 1))];
  for (const one of [root, node, client]) t.true(one.checkIssued(root) && one.verify(root.publicKey));
  t.deepEqual([root.ca, node.ca, client.ca], [true, false, false]);
  t.deepEqual([node.keyUsage, client.keyUsage], [['1.3.6.1.5.5.7.3.1'], ['1.3.6.1.5.5.7.3.2']]);
  t.deepEqual([client.subject, client.subjectAltName], ['CN=ann', undefined]);
  t.not(node.serialNumber, client.serialNumber);
});

test('a node certificate is valid for each of its DNS names and IPv4 and IPv6 addresses', (t) => {
  const authority = CertificateAuthority.create(folderFor(t));
  const addresses = ['10.0.0.255', '::1', '::', 'fd00::', 'fd00::a:1', '1:2:3:4:5:6:7:8', '::ffff:10.0.0.1'];
  const names = Array.from({ length: 40 }, (_, index) => `node-${index}.example`);
  const node = parse(authority.node([...names, ...addresses], 1));
  for (const address of addresses) t.is(node.checkIP(address), address);
  for (const name of names) t.is(node.checkHost(name), name);
  t.is(node.checkIP('fd00::1'), undefined);
});

test("a certificate's validity period is the requested days plus one hour, even if it ends after 2049", (t) => {
  const authority = CertificateAuthority.create(folderFor(t));
  for (const days of [1, 730, 20_000]) {
    const { validFromDate, validToDate } = parse(authority.client('ann', days));
    t.is(validToDate.getTime() - validFromDate.getTime(), 3_600_000 + days * DAY_MS);
  }
});

test('an unusable CA causes an error, and no certificate file is written', (t) => {
  const folder = folderFor(t);
  const authority = CertificateAuthority.create(folder);
  const rejects = (message: RegExp) => t.throws(() => authority.client('ann', 1), { code: 'KV_USAGE', message });
  copyFileSync(CertificateAuthority.create(folderFor(t)).key, authority.key);
  rejects(/ca\.key is not the key of .*ca\.pem/);
  const { privateKey } = generateKeyPairSync('ed25519');
  writeFileSync(
    authority.key,
    privateKey.export({ type: 'pkcs8', format: 'pem', cipher: 'aes-128-cbc', passphrase: 'x' }),
  );
  rejects(/ca\.key is not an unencrypted PEM private key/);
  writeFileSync(authority.cert, 'garbage');
  rejects(/ca\.pem is not a readable PEM certificate/);
  t.deepEqual(readdirSync(folder).sort(), ['ca.key', 'ca.pem']);
});

needs('openssl')("openssl's strict verification accepts the certificates that keyval's CA issues", (t) => {
  const authority = CertificateAuthority.create(folderFor(t));
  const verify = (purpose: string, { cert }: Issued): string =>
    openssl('verify', '-x509_strict', '-check_ss_sig', '-purpose', purpose, '-CAfile', authority.cert, cert);
  t.regex(verify('sslserver', authority.node(['a', '::1'], 1)), /: OK/);
  t.regex(verify('sslclient', authority.client('ann', 1)), /: OK/);
  t.throws(() => verify('sslserver', authority.client('ann', 1)), { message: /purpose/ });
});

for (const keyType of ['ec -pkeyopt ec_paramgen_curve:P-256', 'rsa:2048', 'ed25519', 'ed448']) {
  needs('openssl')(`keyval can issue certificates from a CA that openssl created with key type ${keyType}`, (t) => {
    const folder = folderFor(t);
    const [cert, key] = [join(folder, 'ca.pem'), join(folder, 'ca.key')];
    openssl(
      ...`req -x509 -nodes -subj /C=DE/O=Example/CN=root -newkey ${keyType}`.split(' '),
      '-keyout',
      key,
      '-out',
      cert,
    );
    const issued = CertificateAuthority.open(folder).node(['a'], 1);
    t.regex(openssl('verify', '-CAfile', cert, issued.cert), /: OK/);
    t.regex(openssl('x509', '-noout', '-text', '-in', issued.cert), /Authority Key Identifier/);
  });
}
