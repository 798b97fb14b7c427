/** A node's own certificate, judged as its callers will judge it, before it is put to use. */
import { X509Certificate } from 'node:crypto';
import { getCACertificates } from 'node:tls';
import { parseAddress } from '../../base/address.ts';
import type { NodeTlsFiles, TlsTexts } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import type { NamedFile } from '../fs/watched-file.ts';
import { certificatesIn, checkedContext, nameFault } from './tls-context.ts';
import { verifyChain } from './verify-chain.ts';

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
  /** The result of each check; null means that it passed. */
  readonly faults: Readonly<Record<Check, string | null>>;
}

/**
 * `name`: the certificate names the advertised host. `trust`: its chain leads to an authority that this node trusts.
 * `chain`: the certificates in the file form a valid chain, even if only the clients know its authority.
 */
type Check = (typeof CHECKS)[number];
const CHECKS = ['name', 'trust', 'chain'] as const;

export function namedFilesOf({ cert, key, ca }: NodeTlsFiles): NamedFile[] {
  const all = Object.entries({ '--tls-cert': cert, '--tls-key': key, '--tls-ca': ca });
  return all.flatMap(([option, path]) => (path === undefined ? [] : { option, path }));
}

function isAlone({ members, joins = [] }: Place): boolean {
  return members.length <= 1 && joins.length === 0;
}

/**
 * Validates the texts of `namedFilesOf`. Only a node without peers may use a certificate that fails a `Check`.
 * @throws KeyvalError KV_USAGE
 */
export async function nodeCertificate(
  files: NodeTlsFiles,
  [cert = '', key, ca]: readonly string[],
  place: Place,
): Promise<NodeCertificate> {
  const names = { cert: `--tls-cert ${files.cert}`, key: `--tls-key ${files.key}`, ca: `--tls-ca ${files.ca}` };
  const texts = { cert, key, ca };
  checkedContext(texts, names);
  const chain = certificatesIn(cert, names.cert);
  const [certificate] = chain;
  const named = (fault: string | null): string | null => fault && `${names.cert} ${fault}`;
  const invalid = named(ownFault(certificate));
  if (invalid !== null) throw new KeyvalError('KV_USAGE', invalid);
  const trust = await verifyChain(texts, ca, '--tls-ca');
  const faults = {
    name: named(nameFault(certificate, parseAddress(place.address)?.host ?? '')),
    trust: named(trust),
    chain: named(trust && (await verifyChain(texts, `${chain.at(-1)}`, 'the same file'))),
  };
  const doubt = faults.name ?? faults.trust;
  if (doubt !== null && !isAlone(place)) throw new KeyvalError('KV_USAGE', doubt);
  return { texts, certificate, doubt, faults };
}

/**
 * Rejects a renewal that fails a check which the current certificate passed. This matters for a node that started without
 * peers: clients rely on its certificate, and other nodes may have joined it.
 * @throws KeyvalError KV_USAGE
 */
export function checkRenewal(current: NodeCertificate, next: NodeCertificate): void {
  for (const check of CHECKS) {
    const fault = next.faults[check];
    if (fault !== null && current.faults[check] === null) throw new KeyvalError('KV_USAGE', fault);
  }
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

let usual: readonly X509Certificate[] | null = null;

function usualAuthorities(): readonly X509Certificate[] {
  usual ??= getCACertificates().map((text) => new X509Certificate(text));
  return usual;
}
