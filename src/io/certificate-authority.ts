/** A small certificate authority in a folder. Keys are P-256; the program openssl signs. */
import { spawnSync } from 'node:child_process';
import { generateKeyPairSync, randomBytes, X509Certificate } from 'node:crypto';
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
import { isIP } from 'node:net';
import { join, resolve } from 'node:path';
import { KeyvalError } from '../errors.ts';
import { fileTrouble } from './file-trouble.ts';

export const AUTHORITY_DAYS = 3650;
const OPENSSL_MS_MAX = 60_000;
const LEAF = [
  'basicConstraints=critical,CA:FALSE',
  'keyUsage=critical,digitalSignature',
  'authorityKeyIdentifier=keyid',
];

/** Paths. */
export interface Issued {
  readonly cert: string;
  readonly key: string;
}

interface Order {
  /** Of the two files, without the ending. */
  readonly file: string;
  readonly commonName: string;
  readonly extensions: readonly string[];
  readonly days: number;
}

/** Names go into openssl's configuration and into file names as they are: callers check them. All throws KV_USAGE. */
export class CertificateAuthority implements Issued {
  readonly cert: string;
  readonly key: string;
  readonly #folder: string;

  private constructor(folder: string) {
    this.#folder = resolve(folder);
    this.cert = join(this.#folder, 'ca.pem');
    this.key = join(this.#folder, 'ca.key');
  }

  /** Never replaces one. */
  static create(folder: string): CertificateAuthority {
    const authority = new CertificateAuthority(folder);
    const there = [authority.cert, authority.key].find((path) => existsSync(path));
    if (there !== undefined) throw usage(`${there} exists already; keyval tls issue adds and renews certificates`);
    const extensions = ['basicConstraints=critical,CA:TRUE,pathlen:0', 'keyUsage=critical,keyCertSign'];
    const commonName = `keyval authority ${randomBytes(4).toString('hex')}`;
    authority.#issue({ file: 'ca', commonName, extensions, days: AUTHORITY_DAYS }, ['-signkey', 'key']);
    return authority;
  }

  static open(folder: string): CertificateAuthority {
    const authority = new CertificateAuthority(folder);
    const missing = [authority.cert, authority.key].find((path) => !existsSync(path));
    if (missing !== undefined) throw usage(`${missing} does not exist; keyval tls init makes an authority`);
    return authority;
  }

  get expiry(): Date | undefined {
    return certificateAt(this.cert)?.validToDate;
  }

  /** All that the present certificate of this node is for. */
  hostsOf(node: string): string[] {
    const names = certificateAt(join(this.#folder, `${nodeFile(node)}.pem`))?.subjectAltName?.split(', ') ?? [];
    return names.map((name) => name.slice(name.indexOf(':') + 1));
  }

  /** Good for a node at any of `hosts`, and for no client. The files are named after the first. */
  node(hosts: readonly string[], days: number): Issued {
    const names = [...new Set(hosts)].map((host) => `${isIP(host) === 0 ? 'DNS' : 'IP'}:${host}`);
    const extensions = [...LEAF, 'extendedKeyUsage=serverAuth', `subjectAltName=${names.join(',')}`];
    return this.#issue({ file: nodeFile(hosts[0] as string), commonName: 'keyval node', extensions, days });
  }

  /** Good for a client, and for no node. */
  client(name: string, days: number): Issued {
    const extensions = [...LEAF, 'extendedKeyUsage=clientAuth'];
    return this.#issue({ file: `client-${name}`, commonName: name, extensions, days });
  }

  /** Each file appears whole, for nodes may be watching it. */
  #issue(order: Order, signer: readonly string[] = ['-CA', this.cert, '-CAkey', this.key]): Issued {
    const issued = { cert: join(this.#folder, `${order.file}.pem`), key: join(this.#folder, `${order.file}.key`) };
    let work: string | null = null;
    try {
      mkdirSync(this.#folder, { recursive: true });
      work = mkdtempSync(join(this.#folder, '.new-'));
      makePair(work, order, signer);
      replace(join(work, 'key'), issued.key);
      replace(join(work, 'cert'), issued.cert);
      return issued;
    } catch (error) {
      throw error instanceof KeyvalError ? error : usage(fileTrouble(this.#folder, error));
    } finally {
      if (work !== null) rmSync(work, { recursive: true, force: true });
    }
  }
}

/** Owner and permissions stay: the node's user has to read a renewed key too. */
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

/** Null: there is none that can be read. */
function certificateAt(path: string): X509Certificate | null {
  try {
    return new X509Certificate(readFileSync(path));
  } catch {
    return null;
  }
}

/** The files `key` and `cert` in `work`. */
function makePair(work: string, { commonName, extensions, days }: Order, signer: readonly string[]): void {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  writeFileSync(join(work, 'key'), privateKey.export({ type: 'pkcs8', format: 'pem' }), { mode: 0o600 });
  writeFileSync(join(work, 'subject'), `[req]\nprompt=no\ndistinguished_name=name\n[name]\nCN=${commonName}\n`);
  writeFileSync(join(work, 'extensions'), `subjectKeyIdentifier=hash\n${extensions.join('\n')}\n`);
  openssl(work, ['req', '-new', '-config', 'subject', '-key', 'key', '-out', 'request']);
  const terms = ['-days', `${days}`, '-set_serial', `0x${randomBytes(16).toString('hex')}`, '-extfile', 'extensions'];
  openssl(work, ['x509', '-req', '-sha256', '-in', 'request', ...signer, ...terms, '-out', 'cert']);
}

function openssl(cwd: string, args: readonly string[]): void {
  const { error, status, stderr } = spawnSync('openssl', args, { cwd, encoding: 'utf8', timeout: OPENSSL_MS_MAX });
  if ((error as NodeJS.ErrnoException | undefined)?.code === 'ENOENT')
    throw usage('making certificates needs the program openssl, which is not on the PATH; install it');
  if (status !== 0) throw usage(`openssl ${args[0]} failed: ${error?.message ?? stderr.trim()}`);
}

function usage(message: string): KeyvalError {
  return new KeyvalError('KV_USAGE', message);
}
