/**
 * Builds and signs X.509 version 3 certificates (RFC 5280). `node:crypto` can sign and parse them, but not build them.
 */
import { createHash, createPublicKey, type KeyObject, randomBytes, sign, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { usage } from '../../errors.ts';
import { childrenOf, decode, type Element, encode, objectId, sequence, Tag, time } from './der.ts';

export interface CertificateRequest {
  readonly commonName: string;
  /**
   * The certificate's purpose. An authority can sign only leaf certificates, and a server or client certificate is
   * valid only in that role.
   */
  readonly role: 'authority' | 'server' | 'client';
  /** DNS names and IP addresses for the subjectAltName extension. */
  readonly hosts: readonly string[];
  readonly days: number;
}

export interface Issuer {
  readonly certificate: X509Certificate;
  readonly privateKey: KeyObject;
}

const DAY_MS = 86_400_000;
/** A certificate is valid from this long before it is issued, so that a machine whose clock is behind accepts it. */
const BACKDATE_MS = 3_600_000;
const TRUE = encode(Tag.boolean, Uint8Array.of(0xff));
const FieldTag = { version: 0xa0, extensions: 0xa3, keyIdentifier: 0x80, dnsName: 0x82, ipAddress: 0x87 } as const;
const Oid = {
  commonName: '2.5.4.3',
  subjectKeyIdentifier: '2.5.29.14',
  keyUsage: '2.5.29.15',
  subjectAltName: '2.5.29.17',
  basicConstraints: '2.5.29.19',
  authorityKeyIdentifier: '2.5.29.35',
  extendedKeyUsage: '2.5.29.37',
  server: '1.3.6.1.5.5.7.3.1',
  client: '1.3.6.1.5.5.7.3.2',
} as const;

/** Bit strings start with the number of unused bits in their last byte. */
const KEY_CERT_SIGN = encode(Tag.bitString, Uint8Array.of(2, 0x04));
const DIGITAL_SIGNATURE = encode(Tag.bitString, Uint8Array.of(7, 0x80));

/** Signature algorithms by the type of the issuer's key, which the operator may have created with another tool. */
const ALGORITHMS: Readonly<Record<string, { readonly id: Buffer; readonly digest: string | null }>> = {
  ec: { id: sequence(objectId('1.2.840.10045.4.3.2')), digest: 'sha256' },
  rsa: { id: sequence(objectId('1.2.840.113549.1.1.11'), encode(Tag.null)), digest: 'sha256' },
  ed25519: { id: sequence(objectId('1.3.101.112')), digest: null },
  ed448: { id: sequence(objectId('1.3.101.113')), digest: null },
};

/**
 * Returns a PEM certificate for the public half of `subjectKey`, which expires `request.days` from now. It is
 * self-signed if `issuer` is null.
 * @throws KeyvalError KV_USAGE if the signing key has an unsupported type
 */
export function createCertificate(request: CertificateRequest, subjectKey: KeyObject, issuer: Issuer | null): string {
  const signingKey = issuer?.privateKey ?? subjectKey;
  const algorithm = ALGORITHMS[`${signingKey.asymmetricKeyType}`];
  if (algorithm === undefined) {
    const supported = Object.keys(ALGORITHMS).join(', ');
    const text = `the authority's key has type ${signingKey.asymmetricKeyType}; use one of ${supported}`;
    throw usage(text);
  }
  const commonName = sequence(objectId(Oid.commonName), encode(Tag.utf8String, Buffer.from(request.commonName)));
  const subject = sequence(encode(Tag.set, commonName));
  const publicKey = createPublicKey(subjectKey).export({ type: 'spki', format: 'der' });
  const signer = issuer === null ? { name: subject, keyId: null } : readIdentity(issuer.certificate);
  const nowMs = Date.now();
  const body = sequence(
    encode(FieldTag.version, encode(Tag.integer, Uint8Array.of(2))),
    // The leading 1 keeps the random serial number positive and its encoding minimal.
    encode(Tag.integer, Uint8Array.of(1), randomBytes(16)),
    algorithm.id,
    signer.name,
    sequence(time(new Date(nowMs - BACKDATE_MS)), time(new Date(nowMs + request.days * DAY_MS))),
    subject,
    publicKey,
    encode(FieldTag.extensions, sequence(...buildExtensions(request, publicKey, signer.keyId))),
  );
  const signature = encode(Tag.bitString, Uint8Array.of(0), sign(algorithm.digest, body, signingKey));
  return new X509Certificate(sequence(body, algorithm.id, signature)).toString();
}

function buildExtensions({ role, hosts }: CertificateRequest, publicKey: Buffer, issuerKeyId: Buffer | null): Buffer[] {
  const keyBits = (childrenOf(publicKey)[1] as Element).content.subarray(1);
  const all = [
    extension(Oid.subjectKeyIdentifier, encode(Tag.octetString, createHash('sha1').update(keyBits).digest())),
  ];
  if (role === 'authority') {
    const noIntermediates = encode(Tag.integer, Uint8Array.of(0));
    all.push(critical(Oid.basicConstraints, sequence(TRUE, noIntermediates)), critical(Oid.keyUsage, KEY_CERT_SIGN));
  } else {
    all.push(critical(Oid.basicConstraints, sequence()), critical(Oid.keyUsage, DIGITAL_SIGNATURE));
    all.push(extension(Oid.extendedKeyUsage, sequence(objectId(Oid[role]))));
  }
  if (issuerKeyId !== null) {
    all.push(extension(Oid.authorityKeyIdentifier, sequence(encode(FieldTag.keyIdentifier, issuerKeyId))));
  }
  if (hosts.length > 0) all.push(extension(Oid.subjectAltName, sequence(Buffer.concat(hosts.map(encodeHost)))));
  return all;
}

function extension(id: string, value: Buffer): Buffer {
  return sequence(objectId(id), encode(Tag.octetString, value));
}

function critical(id: string, value: Buffer): Buffer {
  return sequence(objectId(id), TRUE, encode(Tag.octetString, value));
}

function encodeHost(host: string): Buffer {
  if (isIP(host) === 0) return encode(FieldTag.dnsName, Buffer.from(host));
  if (isIP(host) === 4) return encode(FieldTag.ipAddress, Uint8Array.from(host.split('.'), Number));
  // The URL parser rewrites a dotted IPv4 suffix as hex groups, so only '::' is left to expand.
  const halves = new URL(`http://[${host}]`).hostname.slice(1, -1).split('::');
  const [head = '', tail = ''] = halves.map((half) =>
    half
      .split(':')
      .map((group) => group.padStart(4, '0'))
      .join(''),
  );
  return encode(FieldTag.ipAddress, Buffer.from(head + tail.padStart(32 - head.length, '0'), 'hex'));
}

/** Returns the encoded subject name and the key identifier, if any. Issued certificates must repeat both exactly. */
function readIdentity(certificate: X509Certificate): { name: Buffer; keyId: Buffer | null } {
  const fields = childrenOf((childrenOf(certificate.raw)[0] as Element).bytes);
  const [_serial, _algorithm, _issuer, _validity, subject] = fields.filter(({ tag }) => tag !== FieldTag.version);
  const extensions = fields.find(({ tag }) => tag === FieldTag.extensions);
  const keyId = (extensions === undefined ? [] : childrenOf(extensions.content))
    .map(({ content }) => decode(content))
    .find(([id]) => id?.bytes.equals(objectId(Oid.subjectKeyIdentifier)))
    ?.at(-1);
  return { name: (subject as Element).bytes, keyId: (keyId && decode(keyId.content)[0]?.content) ?? null };
}
