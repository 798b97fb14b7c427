/** A node's own certificate, judged as its callers will judge it, before it is put to use. */
import { X509Certificate } from 'node:crypto';
import { getCACertificates } from 'node:tls';
import { parseAddress } from '../base/address.ts';
import type { NodeTlsFiles, TlsTexts } from '../base/ports.ts';
import { KeyvalError } from '../errors.ts';
import { certificatesIn, checkedContext, nameFault } from './tls-context.ts';
import type { NamedFile } from './watched-file.ts';

const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';

/** Of the node's settings. */
export interface Place {
  readonly address: string;
  readonly members: readonly string[];
  readonly joins?: readonly unknown[];
}

export interface NodeCertificate {
  readonly texts: TlsTexts;
  readonly certificate: X509Certificate;
  /** Why another node would refuse it; null: none would. */
  readonly doubt: string | null;
}

export function namedFilesOf({ cert, key, ca }: NodeTlsFiles): NamedFile[] {
  const all = Object.entries({ '--tls-cert': cert, '--tls-key': key, '--tls-ca': ca });
  return all.flatMap(([option, path]) => (path === undefined ? [] : { option, path }));
}

function isAlone({ members, joins = [] }: Place): boolean {
  return members.length <= 1 && joins.length === 0;
}

/** Of the texts of `namedFilesOf`. Only a node alone may have a doubtful one. @throws KeyvalError KV_USAGE */
export function nodeCertificate(
  files: NodeTlsFiles,
  [cert = '', key, ca]: readonly string[],
  place: Place,
): NodeCertificate {
  const names = { cert: `--tls-cert ${files.cert}`, key: `--tls-key ${files.key}`, ca: `--tls-ca ${files.ca}` };
  const texts = { cert, key, ca };
  checkedContext(texts, names);
  const chain = certificatesIn(cert, names.cert);
  const [certificate] = chain;
  const doubt =
    nameFault(certificate, parseAddress(place.address)?.host ?? '') ??
    trustFault(chain, ca === undefined ? usualAuthorities() : certificatesIn(ca, names.ca));
  const fault = ownFault(certificate) ?? (isAlone(place) ? null : doubt);
  if (fault !== null) throw new KeyvalError('KV_USAGE', `${names.cert} ${fault}`);
  return { texts, certificate, doubt: doubt && `${names.cert} ${doubt}` };
}

/** Returns the times at which the certificates in the texts of `namedFilesOf` become valid or expire. */
export function validityTimes([cert = '', , ca]: readonly string[]): number[] {
  try {
    const authorities = ca === undefined ? usualAuthorities() : certificatesIn(ca, '--tls-ca');
    const all = [...certificatesIn(cert, '--tls-cert'), ...authorities];
    return all.flatMap(({ validFromDate, validToDate }) => [validFromDate.getTime(), validToDate.getTime()]);
  } catch (error) {
    // A damaged file is invalid at any time.
    if (error instanceof KeyvalError) return [];
    throw error;
  }
}

function ownFault({ validFromDate: from, validToDate: to, keyUsage }: X509Certificate): string | null {
  if (to.getTime() <= Date.now()) return `expired on ${to.toISOString()}; renew it`;
  if (from.getTime() > Date.now()) return `is not valid before ${from.toISOString()}; check the clock`;
  return keyUsage?.includes(SERVER_AUTH) === false ? "is not a node's: its extendedKeyUsage lacks serverAuth" : null;
}

function trustFault(chain: readonly X509Certificate[], authorities: readonly X509Certificate[]): string | null {
  const signs = (authority: X509Certificate, one: X509Certificate): boolean =>
    one.raw.equals(authority.raw) || (one.checkIssued(authority) && one.verify(authority.publicKey));
  const signers = authorities.filter((authority) => chain.some((one) => signs(authority, one)));
  if (signers.length === 0) return 'is not signed by an authority in --tls-ca';
  const isValid = signers.some(({ validToDate }) => validToDate.getTime() > Date.now());
  return isValid ? null : 'is signed by an authority that has expired';
}

let usual: readonly X509Certificate[] | null = null;

function usualAuthorities(): readonly X509Certificate[] {
  usual ??= getCACertificates().map((text) => new X509Certificate(text));
  return usual;
}
