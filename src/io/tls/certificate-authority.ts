/** A minimal certificate authority for `keyval tls`. It stores its PEM files in one folder and generates P-256 keys. */
import { createPrivateKey, generateKeyPairSync, type KeyObject, randomBytes, X509Certificate } from 'node:crypto';
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { isIPv6, SocketAddress } from 'node:net';
import { join, resolve } from 'node:path';
import { KeyvalError, usage } from '../../errors.ts';
import { describeFileError } from '../fs/file-errors.ts';
import { attempt } from '../process/proc-files.ts';
import { type CertificateRequest, createCertificate, type Issuer } from './x509.ts';

export const AUTHORITY_DAYS = 3650;

/** The file paths of a certificate and its private key. */
export interface Issued {
  readonly cert: string;
  readonly key: string;
}

/**
 * Issues node and client certificates. Callers must validate names, because they are used in file names. Methods throw
 * KV_USAGE on failure.
 */
export class CertificateAuthority implements Issued {
  readonly cert: string;
  readonly key: string;
  readonly #folder: string;

  private constructor(folder: string) {
    this.#folder = resolve(folder);
    this.cert = join(this.#folder, 'ca.pem');
    this.key = join(this.#folder, 'ca.key');
  }

  /** Creates a new certificate authority in `folder`. Throws if the folder already contains one. */
  static create(folder: string): CertificateAuthority {
    const authority = new CertificateAuthority(folder);
    const there = [authority.cert, authority.key].find((path) => existsSync(path));
    if (there !== undefined) throw usage(`${there} already exists; use keyval tls issue to add or renew certificates`);
    const commonName = `keyval authority ${randomBytes(4).toString('hex')}`;
    authority.#issue('ca', { commonName, role: 'authority', hosts: [], days: AUTHORITY_DAYS });
    return authority;
  }

  static open(folder: string): CertificateAuthority {
    const authority = new CertificateAuthority(folder);
    const missing = [authority.cert, authority.key].find((path) => !existsSync(path));
    if (missing !== undefined)
      throw usage(`${missing} does not exist; create a certificate authority with keyval tls init`);
    return authority;
  }

  get expiry(): Date | undefined {
    return certificateAt(this.cert)?.validToDate;
  }

  /** Returns the host names and IP addresses in a node's current certificate, or an empty array if it has none. */
  hostsOf(node: string): string[] {
    const names = certificateAt(join(this.#folder, `${nodeFile(node)}.pem`))?.subjectAltName?.split(', ') ?? [];
    // OpenSSL prints IPv6 addresses in their long form.
    return names
      .map((name) => name.slice(name.indexOf(':') + 1))
      .map((address) => (isIPv6(address) ? new SocketAddress({ address, family: 'ipv6' }).address : address));
  }

  /**
   * Issues a server certificate for `hosts`, which cannot be used as a client certificate. The files are named after
   * the first host.
   */
  node(hosts: readonly string[], days: number): Issued {
    const file = nodeFile(hosts[0] as string);
    return this.#issue(file, { commonName: 'keyval node', role: 'server', hosts: [...new Set(hosts)], days });
  }

  /** Issues a client certificate for the user `name`, which cannot be used as a node certificate. */
  client(name: string, days: number): Issued {
    return this.#issue(`client-${name}`, { commonName: name, role: 'client', hosts: [], days });
  }

  /** Generates a key and a certificate. Each file is moved into place atomically, because nodes may be watching it. */
  #issue(file: string, request: CertificateRequest): Issued {
    const issued = { cert: join(this.#folder, `${file}.pem`), key: join(this.#folder, `${file}.key`) };
    let work: string | null = null;
    try {
      mkdirSync(this.#folder, { recursive: true });
      work = mkdtempSync(join(this.#folder, '.new-'));
      const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
      const issuer = request.role === 'authority' ? null : readIssuer(this);
      writeFileSync(join(work, 'key'), privateKey.export({ type: 'pkcs8', format: 'pem' }), { mode: 0o600 });
      writeFileSync(join(work, 'cert'), createCertificate(request, privateKey, issuer));
      replace(join(work, 'key'), issued.key);
      replace(join(work, 'cert'), issued.cert);
      return issued;
    } catch (error) {
      throw error instanceof KeyvalError ? error : usage(describeFileError(this.#folder, error));
    } finally {
      if (work !== null) rmSync(work, { recursive: true, force: true });
    }
  }
}

/** Renames `draft` to `path`, preserving the owner and mode of an existing file so that the node can still read it. */
function replace(draft: string, path: string): void {
  const before = statSync(path, { throwIfNoEntry: false });
  if (before !== undefined) {
    chmodSync(draft, before.mode);
    chownSync(draft, before.uid, before.gid);
  }
  renameSync(draft, path);
}

function nodeFile(host: string): string {
  return `node-${host.replaceAll(/[:*]/g, '_')}`;
}

/** Reads a certificate file. Returns null if the file is missing or invalid. */
function certificateAt(path: string): X509Certificate | null {
  return attempt(() => new X509Certificate(readFileSync(path)));
}

function readIssuer({ cert, key }: Issued): Issuer {
  const certificate = certificateAt(cert);
  if (certificate === null) throw usage(`${cert} is not a readable PEM certificate; restore the authority's file`);
  const privateKey = readPrivateKey(key);
  if (!certificate.checkPrivateKey(privateKey))
    throw usage(`${key} is not the key of ${cert}; restore the matching key`);
  return { certificate, privateKey };
}

function readPrivateKey(path: string): KeyObject {
  const pem = readFileSync(path);
  try {
    return createPrivateKey(pem);
  } catch {
    throw usage(`${path} is not an unencrypted PEM private key; if it has a passphrase, decrypt it first`);
  }
}
