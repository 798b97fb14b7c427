/** Creates TLS certificates for the nodes of a tool or test, in a temporary directory that is deleted on disposal. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CertificateAuthority } from '../src/io/tls/certificate-authority.ts';

/** The certificates are valid for longer than any test or benchmark runs. */
const DAYS = 7;
const LOCAL_HOSTS = [...Array.from({ length: 9 }, (_, index) => `127.0.0.${index + 1}`), 'localhost', '::1'];

export class Certificates implements Disposable {
  readonly folder: string = mkdtempSync(join(tmpdir(), 'keyval-certificates-'));
  readonly authority: CertificateAuthority = CertificateAuthority.create(this.folder);
  /** The TLS options for `startNode`. All hosts share one certificate. */
  readonly options: Readonly<Record<'tlsCert' | 'tlsKey' | 'tlsCa', string>>;

  constructor(hosts: readonly string[] = LOCAL_HOSTS) {
    const { cert, key } = this.authority.node(hosts, DAYS);
    this.options = { tlsCert: cert, tlsKey: key, tlsCa: this.authority.cert };
  }

  /** Returns the certificate, key and CA files as command-line arguments for `keyval-node`. */
  get args(): string[] {
    const { tlsCert, tlsKey, tlsCa } = this.options;
    return ['--tls-cert', tlsCert, '--tls-key', tlsKey, '--tls-ca', tlsCa];
  }

  get variables(): Record<string, string> {
    const { tlsCert, tlsKey, tlsCa } = this.options;
    return { KEYVAL_TLS_CERT: tlsCert, KEYVAL_TLS_KEY: tlsKey, KEYVAL_TLS_CA: tlsCa };
  }

  [Symbol.dispose](): void {
    rmSync(this.folder, { recursive: true, force: true });
  }
}
