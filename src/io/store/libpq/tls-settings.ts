/** Interprets `sslmode` and the other TLS parameters as libpq does, and turns them into options for `node:tls`. */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import tls, { type ConnectionOptions, type PeerCertificate, type SecureVersion } from 'node:tls';
import { StoreError } from '../../../durable/store-port.ts';
import { attempt } from '../../process/proc-files.ts';
import { invalidSetting, type Parameters, readSettingFile } from './parameters.ts';

const MODES = ['disable', 'allow', 'prefer', 'require', 'verify-ca', 'verify-full', 'no-verify'] as const;
const VERSIONS = ['TLSv1', 'TLSv1.1', 'TLSv1.2', 'TLSv1.3'] as const;
type Mode = (typeof MODES)[number];

/**
 * Maps the `ssl` URL parameter of the `pg` package to an `sslmode`. libpq treats `ssl=true` as `require`, which would
 * be weaker.
 */
const MODE_OF_SSL = {
  true: 'verify-full',
  1: 'verify-full',
  false: 'disable',
  0: 'disable',
  'no-verify': 'no-verify',
} as const;

export interface TlsSettings {
  /** Whether each attempt to connect to a host uses TLS, in order. */
  readonly attempts: readonly boolean[];
  readonly negotiation: 'postgres' | 'direct';
  readonly verifies: 'nothing' | 'authority' | 'host name';
  /**
   * The path of the root certificate file, `system` for the system's trust store, or undefined for the certificate
   * authorities that Node.js trusts.
   */
  readonly rootCert: string | undefined;
  readonly crl: string | undefined;
  readonly crlFolder: string | undefined;
  readonly client: { readonly cert: string; readonly key: string; readonly passphrase: string | undefined } | null;
  readonly minVersion: SecureVersion | undefined;
  readonly maxVersion: SecureVersion | undefined;
}

/**
 * Returns the TLS settings for the given connection parameters. `usesTcp` is false if all hosts are Unix sockets, which
 * never use TLS.
 * @throws StoreError if the parameters are invalid or contradict each other.
 */
export function resolveTls(parameters: Parameters, usesTcp: boolean): TlsSettings {
  const negotiation = parameters.choice('sslnegotiation', ['postgres', 'direct']) ?? 'postgres';
  const isSystem = parameters.get('sslrootcert') === 'system';
  const mode = modeOf(parameters) ?? (isSystem || negotiation === 'direct' ? 'verify-full' : 'prefer');
  const attempts = { disable: [false], allow: [false, true], prefer: [true, false] }[mode as string] ?? [true];
  if (isSystem && mode !== 'verify-full')
    throw invalidSetting(`${parameters.label('sslrootcert')}=system requires sslmode=verify-full, got ${mode}`);
  if (negotiation === 'direct' && attempts.includes(false))
    throw invalidSetting(`sslnegotiation=direct requires sslmode=require or stronger, got ${mode}`);

  const mustVerify = mode === 'verify-ca' || mode === 'verify-full';
  const file = (name: 'sslrootcert' | 'sslcrl' | 'sslcert', defaultName: string): string | undefined => {
    if (mode === 'disable' || !usesTcp) return undefined;
    const named = parameters.get(name);
    const path = named ?? parameters.userFile(`.postgresql/${defaultName}`, defaultName);
    if (path !== undefined && existsSync(path)) return path;
    // libpq silently ignores most missing files. Here the connection fails instead if the operator clearly meant the
    // file to be used.
    if (named === undefined || parameters.inUrl.has(name) || (mustVerify && name !== 'sslcert')) return named;
    parameters.warnings.push(`${parameters.label(name)} has no effect, because ${named} does not exist`);
    return undefined;
  };
  const rootCert = isSystem ? 'system' : mode === 'no-verify' ? undefined : file('sslrootcert', 'root.crt');
  // Anyone can get a certificate from a public authority, so without a root certificate verify-ca checks the name too.
  const checksName = mode === 'verify-full' || (mode === 'verify-ca' && rootCert === undefined);
  const verifies = checksName ? 'host name' : rootCert === undefined ? 'nothing' : 'authority';
  if (verifies === 'nothing' && (parameters.get('sslcrl') ?? parameters.get('sslcrldir')) !== undefined)
    parameters.warnings.push('sslcrl and sslcrldir have no effect, because the server is not verified');

  const sendsCert = parameters.choice('sslcertmode', ['allow', 'disable']) !== 'disable';
  const cert = sendsCert ? file('sslcert', 'postgresql.crt') : undefined;
  const key = parameters.get('sslkey') ?? parameters.userFile('.postgresql/postgresql.key', 'postgresql.key') ?? '';
  const crlFolder = verifies === 'nothing' ? undefined : parameters.get('sslcrldir');
  const hasCrl = verifies !== 'nothing' && (crlFolder === undefined || parameters.get('sslcrl') !== undefined);
  if (cert !== undefined) warnIfKeyIsExposed(parameters, key);
  return {
    attempts,
    negotiation,
    verifies,
    rootCert,
    crl: hasCrl ? file('sslcrl', 'root.crl') : undefined,
    crlFolder,
    client: cert === undefined ? null : { cert, key, passphrase: parameters.get('sslpassword') },
    minVersion: parameters.choice('ssl_min_protocol_version', VERSIONS),
    maxVersion: parameters.choice('ssl_max_protocol_version', VERSIONS),
  };
}

/** Warns about a key file that other users can access. libpq would reject such a file, but keyval uses it. */
function warnIfKeyIsExposed({ warnings }: Parameters, path: string): void {
  const stats = process.platform === 'win32' ? null : attempt(() => statSync(path));
  if (stats?.isFile() && (stats.mode & (stats.uid === 0 ? 0o037 : 0o077)) !== 0)
    warnings.push(
      `other users have access to the sslkey file ${path}; run chmod 600 on it, or chmod 640 if root owns it`,
    );
}

function modeOf(parameters: Parameters): Mode | undefined {
  const ssl = parameters.choice('ssl', ['true', '1', 'false', '0', 'no-verify']);
  if (!parameters.inUrl.has('sslmode')) {
    if (ssl !== undefined) return MODE_OF_SSL[ssl];
    if (parameters.inUrl.get('requiressl') === '1') return 'require';
  }
  return parameters.choice('sslmode', MODES) ?? (parameters.get('requiressl') === '1' ? 'require' : undefined);
}

/**
 * Returns the `node:tls` options for one connection to `hostName`. Certificate files are read on every call, so
 * renewing them needs no restart.
 * @throws StoreError if a file cannot be read or used.
 */
export function tlsOptions(settings: TlsSettings, hostName: string): ConnectionOptions {
  const { verifies, rootCert, client, minVersion, maxVersion } = settings;
  let secureContext: tls.SecureContext;
  try {
    secureContext = tls.createSecureContext({
      ...(rootCert !== undefined && { ca: readAuthorities(rootCert) }),
      ...(client !== null && {
        cert: readSettingFile('sslcert', client.cert),
        key: readSettingFile('sslkey', client.key),
        passphrase: client.passphrase,
      }),
      crl: readRevocationLists(settings),
      minVersion,
      maxVersion,
    });
  } catch (cause) {
    if (cause instanceof StoreError) throw cause;
    throw invalidSetting(
      `TLS cannot be set up (${(cause as Error).message}); check sslcert, sslkey, sslpassword and sslcrl`,
    );
  }
  return {
    secureContext,
    rejectUnauthorized: verifies !== 'nothing',
    ...(isIP(hostName) === 0 && { servername: hostName }),
    checkServerIdentity: (_, certificate) => (verifies === 'host name' ? checkName(hostName, certificate) : undefined),
  };
}

function readAuthorities(rootCert: string): string[] {
  if (rootCert !== 'system') return [readSettingFile('sslrootcert', rootCert)];
  const system = tls.getCACertificates('system');
  // Minimal container images have no trust store.
  return system.length > 0 ? system : tls.getCACertificates('default');
}

/**
 * Reads the certificate revocation lists. Returns one string per list, because Node.js parses only the first list in a
 * string.
 */
function readRevocationLists({ crl, crlFolder }: TlsSettings): string[] {
  const paths = crl === undefined ? [] : [crl];
  if (crlFolder !== undefined) {
    const names = readdirSync(crlFolder).filter((name) => /\.r\d+$/.test(name));
    if (names.length === 0)
      throw invalidSetting(`sslcrldir: ${crlFolder} has no hashed lists; run openssl rehash on it`);
    for (const name of names) paths.push(join(crlFolder, name));
  }
  return paths.flatMap((path) => readSettingFile('sslcrl', path).split(/(?<=-----END X509 CRL-----)\s*(?=-----BEGIN)/));
}

/**
 * Verifies that the certificate matches `hostName`, and returns an error if it does not. Like libpq, it also accepts an
 * IP address that appears as a DNS name, or as the common name of a certificate without IP addresses.
 */
function checkName(hostName: string, certificate: PeerCertificate): Error | undefined {
  if (isIP(hostName) !== 0) {
    const names = certificate.subjectaltname?.split(', ') ?? [];
    const hasAddresses = names.some((name) => name.startsWith('IP Address:'));
    if (names.includes(`DNS:${hostName}`) || (!hasAddresses && certificate.subject?.CN === hostName)) return undefined;
  }
  return tls.checkServerIdentity(hostName, certificate);
}
