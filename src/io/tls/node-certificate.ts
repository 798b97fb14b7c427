/**
 * Validates a node's TLS certificate before it is used, applying the checks that clients and other nodes will apply.
 */

import { X509Certificate } from 'node:crypto';
import { duplexPair } from 'node:stream';
import { connect, createSecureContext, getCACertificates, TLSSocket } from 'node:tls';
import { parseAddress } from '../../base/address.ts';
import type { NodeTlsFiles, TlsTexts } from '../../base/ports.ts';
import { KeyvalError, usage } from '../../errors.ts';
import type { NamedFile } from '../fs/watched-file.ts';
import { authoritiesByExpiry } from './chain-expiry.ts';
import {
  certificateFault,
  certificatesIn,
  checkedContext,
  contextOptions,
  nameFault,
  reasonOf,
} from './tls-context.ts';

const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';

/** The node settings that certificate validation needs: the node's own address and its configured peers. */
export interface NodeAddresses {
  readonly address: string;
  readonly members: readonly string[];
  readonly joins?: readonly unknown[];
}

export interface NodeCertificate {
  readonly texts: TlsTexts;
  readonly certificate: X509Certificate;
  /** The known CAs of the certificate's chain, starting with the first to expire. */
  readonly authorities: readonly X509Certificate[];
  /** The reason why another node would reject the certificate, or null if it would be accepted. */
  readonly rejectionReason: string | null;
  /** The result of each check; null means that it passed. */
  readonly faults: Readonly<Record<Check, string | null>>;
}

/**
 * The checks applied to a node's certificate:
 * - `name`: the certificate is valid for the advertised host.
 * - `trust`: its chain leads to a certificate authority that this node trusts.
 * - `chain`: the certificates in the file form a valid chain, even if only the clients trust its root.
 */
type Check = (typeof CHECKS)[number];
const CHECKS = ['name', 'trust', 'chain'] as const;

export function namedFilesOf({ cert, key, ca }: NodeTlsFiles): NamedFile[] {
  const all = Object.entries({ '--tls-cert': cert, '--tls-key': key, '--tls-ca': ca });
  return all.flatMap(([option, path]) => (path === undefined ? [] : { option, path, isPem: true }));
}

function hasNoPeers({ members, joins = [] }: NodeAddresses): boolean {
  return members.length <= 1 && joins.length === 0;
}

/**
 * Validates the contents of a node's certificate, key and CA files, given in that order. A certificate that is
 * untrusted or does not match the node's host is accepted only if the node has no peers.
 * @throws KeyvalError KV_USAGE if the files cannot be used.
 */
export async function nodeCertificate(
  files: NodeTlsFiles,
  [cert = '', key, ca]: readonly string[],
  addresses: NodeAddresses,
): Promise<NodeCertificate> {
  const names = { cert: `--tls-cert ${files.cert}`, key: `--tls-key ${files.key}`, ca: `--tls-ca ${files.ca}` };
  const texts = { cert, key, ca };
  checkedContext(texts, names);
  const chain = certificatesIn(cert, names.cert);
  const [certificate] = chain;
  const named = (fault: string | null): string | null => fault && `${names.cert} ${fault}`;
  const invalid = named(ownFault(certificate));
  if (invalid !== null) throw usage(invalid);
  const trust = await verifyChain(texts, ca, '--tls-ca');
  const faults = {
    name: named(nameFault(certificate, parseAddress(addresses.address)?.host ?? '')),
    trust: named(trust),
    chain: named(trust && (await verifyChain(texts, `${chain.at(-1)}`, 'the same file'))),
  };
  const rejectionReason = faults.name ?? faults.trust;
  if (rejectionReason !== null && !hasNoPeers(addresses)) throw usage(rejectionReason);
  const authorities = authoritiesByExpiry(chain, trustedAuthorities(ca));
  return { texts, certificate, authorities, rejectionReason, faults };
}

/**
 * Checks that a renewed certificate passes every check that the current one passed. This matters for a node that
 * started without peers: clients rely on its certificate, and other nodes may have joined it since.
 * @throws KeyvalError KV_USAGE if the renewed certificate fails such a check.
 */
export function checkRenewal(current: NodeCertificate, next: NodeCertificate): void {
  for (const check of CHECKS) {
    const fault = next.faults[check];
    if (fault !== null && current.faults[check] === null) throw usage(fault);
  }
}

/**
 * Returns the Unix times, in milliseconds, at which the node's certificates and the trusted CAs become valid or expire.
 */
export function validityTimes([cert = '', , ca]: readonly string[]): number[] {
  try {
    const all = [...certificatesIn(cert, '--tls-cert'), ...trustedAuthorities(ca)];
    return all.flatMap(({ validFromDate, validToDate }) => [validFromDate.getTime(), validToDate.getTime()]);
  } catch (error) {
    // A malformed file never becomes valid, so there is no time at which to retry.
    if (error instanceof KeyvalError) return [];
    throw error;
  }
}

function ownFault({ validFromDate: from, validToDate: to, keyUsage }: X509Certificate): string | null {
  if (to.getTime() <= Date.now()) return `expired on ${to.toISOString()}; renew it`;
  if (from.getTime() > Date.now()) return `is not valid before ${from.toISOString()}; check the clock`;
  return keyUsage?.includes(SERVER_AUTH) === false
    ? 'is not a server certificate: its extendedKeyUsage lacks serverAuth'
    : null;
}

let cachedAuthorities: readonly X509Certificate[] | null = null;

function trustedAuthorities(ca: string | undefined): readonly X509Certificate[] {
  if (ca !== undefined) return certificatesIn(ca, '--tls-ca');
  cachedAuthorities ??= getCACertificates().map((text) => new X509Certificate(text));
  return cachedAuthorities;
}

/**
 * Returns the reason why a client would reject a server that uses `served`, or null if it would accept the server. Host
 * names are not checked.
 *
 * Node.js exposes OpenSSL's path validation only as part of a handshake, so this function runs one in memory. The result
 * is the one a real client gets: it covers signatures, dates, CA flags, path lengths, name constraints and key usages,
 * and it uses whichever trust store Node.js was started with.
 * @param served The server's certificate and key, already validated by `checkedContext`.
 * @param trusted The client's trusted CAs in PEM format, or undefined for the Node.js defaults.
 * @param trustedName The name by which the message refers to these CAs.
 */
function verifyChain(served: TlsTexts, trusted: string | undefined, trustedName: string): Promise<string | null> {
  const [serverEnd, clientEnd] = duplexPair();
  const secureContext = createSecureContext(contextOptions(served));
  const server = new TLSSocket(serverEnd, { isServer: true, secureContext });
  const client = connect({
    socket: clientEnd,
    secureContext: createSecureContext(contextOptions({ ca: trusted })),
    rejectUnauthorized: true,
    checkServerIdentity: () => undefined,
  });
  return new Promise<string | null>((resolve) => {
    const onError = (error: NodeJS.ErrnoException): void =>
      resolve(
        client.authorizationError
          ? certificateFault(error.code ?? '', trustedName)
          : `cannot be used in a TLS handshake: ${reasonOf(error)}`,
      );
    server.on('error', onError);
    client.on('error', onError);
    client.once('secureConnect', () => resolve(null));
  }).finally(() => {
    client.destroy();
    server.destroy();
  });
}
