/** Defines a node's TLS options and checks that they are consistent. */
import { type Kinds, text } from '../base/option-table.ts';
import type { NodeTlsFiles } from '../base/ports.ts';
import { KeyvalError } from '../errors.ts';

export interface NodeTlsOptions {
  /**
   * The path of a PEM file with the node's certificate, followed by any intermediate CA certificates. Setting it
   * enables TLS and requires `tlsKey`. The node reloads the certificate, key and CA files when they change. Default: no
   * TLS.
   */
  readonly tlsCert?: string;
  /** The path of a PEM file with the private key for `tlsCert`. Default: none. */
  readonly tlsKey?: string;
  /**
   * The path of a PEM file with the CA certificates that are trusted to sign the certificates of nodes and clients.
   * Default: nodes are verified against the root CAs of Node.js, and no CA is trusted for client certificates.
   */
  readonly tlsCa?: string;
  /**
   * Whether TLS is mandatory. `require` rejects plaintext connections. `allow` also accepts them, which lets a running
   * cluster migrate to TLS. Default: `require` if `tlsCert` is set.
   */
  readonly tls?: 'require' | 'allow';
}

export const tlsModes: readonly string[] = ['require', 'allow'];
export const tlsKinds: Kinds<NodeTlsOptions> = { tlsCert: text, tlsKey: text, tlsCa: text, tls: text };

/**
 * Returns the paths of the TLS files and whether TLS is required, or null if TLS is not configured.
 * @throws KeyvalError KV_USAGE if the TLS options are invalid or incomplete.
 */
export function tlsFilesOf({ tlsCert: cert, tlsKey: key, tlsCa: ca, tls }: NodeTlsOptions): NodeTlsFiles | null {
  if (tls !== undefined && !tlsModes.includes(tls)) {
    throw new KeyvalError('KV_USAGE', `--tls must be one of ${tlsModes.join(', ')}, got '${tls}'`);
  }
  const given = Object.entries({ '--tls-cert': cert, '--tls-key': key, '--tls-ca': ca, '--tls': tls });
  const [pasted] = given.find(([, value]) => value?.includes('-----BEGIN')) ?? [];
  if (pasted !== undefined) throw new KeyvalError('KV_USAGE', `${pasted} must be a file path, not the file's contents`);
  if (cert !== undefined && key !== undefined) return { cert, key, ca, isRequired: tls !== 'allow' };
  const [first] = given.find(([, value]) => value !== undefined) ?? [];
  if (first === undefined) return null;
  const missing = given.slice(0, 2).flatMap(([name, value]) => (value === undefined ? name : []));
  throw new KeyvalError(
    'KV_USAGE',
    `${first} needs ${missing.join(' and ')}; you can create certificates with keyval tls init`,
  );
}
