/** What both sides of TLS share: certificates and keys checked before OpenSSL gets them, and its complaints in words. */
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { createSecureContext, type SecureContext, type SecureContextOptions } from 'node:tls';
import type { TlsTexts } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';

/** How messages name each text: its option, its file. */
export type TlsNames = Readonly<Record<keyof TlsTexts, string>>;

/** Every certificate in `ca` is a trust anchor. By default OpenSSL would accept only self-signed ones. */
export function contextOptions({ ca, cert, key }: TlsTexts): SecureContextOptions {
  return { ca, cert, key, minVersion: 'TLSv1.2', allowPartialTrustChain: ca !== undefined };
}

/** OpenSSL itself passes over authorities that it cannot read. @throws KeyvalError KV_USAGE */
export function checkedContext(texts: TlsTexts, names: TlsNames): SecureContext {
  const { ca, cert, key = '' } = texts;
  if (ca !== undefined) certificatesIn(ca, names.ca);
  if (cert !== undefined && !certificatesIn(cert, names.cert)[0].checkPrivateKey(keyIn(key, names.key))) {
    throw new KeyvalError('KV_USAGE', `${names.key} is not the key of ${names.cert}`);
  }
  try {
    return createSecureContext(contextOptions(texts));
  } catch (cause) {
    throw new KeyvalError('KV_USAGE', `${names.cert} cannot be used: ${reasonOf(cause)}`, { cause });
  }
}

/** @throws KeyvalError KV_USAGE */
export function certificatesIn(text: string, name: string): [X509Certificate, ...X509Certificate[]] {
  const [first, ...more] = text.match(/-----BEGIN CERTIFICATE-----[^-]*(?:-----END CERTIFICATE-----)?/g) ?? [];
  if (first === undefined) throw new KeyvalError('KV_USAGE', `${name} holds no certificate in PEM form`);
  try {
    return [new X509Certificate(first), ...more.map((one) => new X509Certificate(one))];
  } catch (cause) {
    throw new KeyvalError('KV_USAGE', `${name} holds a certificate that is damaged or cut short`, { cause });
  }
}

function keyIn(key: string, name: string): KeyObject {
  try {
    return createPrivateKey({ key, passphrase: '' });
  } catch (cause) {
    throw new KeyvalError('KV_USAGE', `${name} holds no private key in PEM form without a passphrase`, { cause });
  }
}

/** Null: the certificate is for `host`. The common name never counts: it names a user, who must not pass for a node. */
export function nameFault(certificate: X509Certificate, host: string): string | null {
  const bare = host.replace(/%.*|\.$/, ''); // a zone, the root of DNS
  const match = isIP(bare) === 0 ? certificate.checkHost(bare, { subject: 'never' }) : certificate.checkIP(bare);
  if (match !== undefined) return null;
  return `is not for ${bare}: its subjectAltName has ${certificate.subjectAltName ?? 'no host'}`;
}

/** `code`: why OpenSSL does not verify a certificate. `authorities`: the option that names them. */
export function certificateFault(code: string, authorities: string): string {
  if (code === 'CERT_HAS_EXPIRED') return 'has expired, or that of its authority has; renew it';
  if (code === 'CERT_NOT_YET_VALID') return 'is not valid yet, or that of its authority is not; check the clocks';
  if (code === 'INVALID_PURPOSE')
    return 'is for another purpose: nodes need serverAuth, clients clientAuth, and their issuers CA:TRUE';
  if (/^UNABLE_TO_|SELF_SIGNED|SIGNATURE/.test(code))
    return `is not signed by an authority in ${authorities}, or an intermediate certificate is missing or wrong`;
  return `is not valid (${code})`;
}

/** Without OpenSSL's addresses and source lines. */
export function reasonOf(error: unknown): string {
  const { reason, message } = error as Error & { readonly reason?: string };
  return reason ?? /SSL routines:[^:]*:([^:]+)/.exec(message)?.[1] ?? message;
}
