/**
 * TLS helpers shared by client and server: validates certificates and keys, and turns OpenSSL errors into readable
 * messages.
 */
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { createSecureContext, type SecureContext, type SecureContextOptions } from 'node:tls';
import type { TlsTexts } from '../../base/ports.ts';
import { KeyvalError, usage } from '../../errors.ts';

/** The labels (option or file names) by which error messages refer to the CA, certificate and key. */
export type TlsNames = Readonly<Record<keyof TlsTexts, string>>;

/**
 * Returns the options for a secure context. Every certificate in `ca` is a trust anchor; by default, OpenSSL would
 * accept only self-signed ones.
 */
export function contextOptions({ ca, cert, key }: TlsTexts): SecureContextOptions {
  return { ca, cert, key, minVersion: 'TLSv1.2', allowPartialTrustChain: ca !== undefined };
}

/**
 * Validates the PEM texts and creates a secure context. OpenSSL alone would silently skip malformed CA certificates.
 * @throws KeyvalError KV_USAGE if a certificate or key is invalid.
 */
export function checkedContext(texts: TlsTexts, names: TlsNames): SecureContext {
  const { ca, cert, key = '' } = texts;
  if (ca !== undefined) certificatesIn(ca, names.ca);
  if (cert !== undefined && !certificatesIn(cert, names.cert)[0].checkPrivateKey(keyIn(key, names.key))) {
    throw usage(`${names.key} is not the key of ${names.cert}`);
  }
  try {
    return createSecureContext(contextOptions(texts));
  } catch (cause) {
    throw new KeyvalError('KV_USAGE', `${names.cert} cannot be used: ${reasonOf(cause)}`, { cause });
  }
}

/**
 * Parses all certificates in a PEM text. `name` identifies the text in error messages.
 * @throws KeyvalError KV_USAGE if there is no certificate or one is malformed.
 */
export function certificatesIn(text: string, name: string): [X509Certificate, ...X509Certificate[]] {
  const [first, ...more] = text.match(/-----BEGIN CERTIFICATE-----[^-]*(?:-----END CERTIFICATE-----)?/g) ?? [];
  if (first === undefined) throw usage(`${name} contains no PEM certificate; expected the Base64 form, saved as UTF-8`);
  try {
    return [new X509Certificate(first), ...more.map((one) => new X509Certificate(one))];
  } catch (cause) {
    throw new KeyvalError('KV_USAGE', `${name} contains a corrupt or truncated certificate`, { cause });
  }
}

function keyIn(key: string, name: string): KeyObject {
  try {
    return createPrivateKey({ key, passphrase: '' });
  } catch (cause) {
    throw new KeyvalError('KV_USAGE', `${name} contains no unencrypted PEM private key`, { cause });
  }
}

/**
 * Returns null if the certificate is valid for `host`, otherwise the reason. Only subjectAltName is checked: the common
 * name identifies a user, who must not be able to impersonate a node.
 */
export function nameFault(certificate: X509Certificate, host: string): string | null {
  const bare = host.replace(/%.*|\.$/, ''); // Strip an IPv6 zone ID or a trailing dot.
  const match = isIP(bare) === 0 ? certificate.checkHost(bare, { subject: 'never' }) : certificate.checkIP(bare);
  if (match !== undefined) return null;
  return `is not valid for ${bare}: its subjectAltName has ${certificate.subjectAltName ?? 'no host'}`;
}

/**
 * Explains an OpenSSL verification error code as text that follows "the certificate". `authorities` names the option
 * that lists the trusted CAs.
 */
export function certificateFault(code: string, authorities: string): string {
  if (code === 'CERT_HAS_EXPIRED') return 'has expired, or its CA certificate has; renew it';
  if (code === 'CERT_NOT_YET_VALID') return 'is not valid yet, or its CA certificate is not; check the clocks';
  if (code === 'INVALID_PURPOSE')
    return 'has the wrong key usage: nodes need serverAuth, clients clientAuth, and their issuers CA:TRUE';
  if (/^UNABLE_TO_|SELF_SIGNED|SIGNATURE/.test(code))
    return `is not signed by an authority in ${authorities}, or an intermediate certificate is missing or wrong`;
  return `is not valid (${code})`;
}

/** Extracts the reason from an OpenSSL error, without the memory addresses and source locations. */
export function reasonOf(error: unknown): string {
  const { reason, message } = error as Error & { readonly reason?: string };
  return reason ?? /SSL routines:[^:]*:([^:]+)/.exec(message)?.[1] ?? message;
}
