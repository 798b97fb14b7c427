/** A node's options for TLS, and what they mean together. */
import { type Kinds, text } from '../base/option-table.ts';
import type { NodeTlsFiles } from '../base/ports.ts';
import { KeyvalError } from '../errors.ts';

export interface NodeTlsOptions {
  /** PEM file with the node's certificate and those of intermediate authorities. All three files are read again when they change. */
  readonly tlsCert?: string;
  /** PEM file with its private key. */
  readonly tlsKey?: string;
  /** PEM file with the authorities that sign nodes and clients. Default: those of Node.js for nodes, none for clients. */
  readonly tlsCa?: string;
  /** `require`, the default with a certificate; or `allow`: also clients and nodes without TLS, while a cluster goes over to it. */
  readonly tls?: 'require' | 'allow';
}

export const tlsModes: readonly string[] = ['require', 'allow'];
export const tlsKinds: Kinds<NodeTlsOptions> = { tlsCert: text, tlsKey: text, tlsCa: text, tls: text };

/** Null: no TLS. @throws KeyvalError KV_USAGE */
export function tlsFilesOf({ tlsCert: cert, tlsKey: key, tlsCa: ca, tls }: NodeTlsOptions): NodeTlsFiles | null {
  if (tls !== undefined && !tlsModes.includes(tls)) {
    throw new KeyvalError('KV_USAGE', `--tls is ${tlsModes.join(', ')}, not '${tls}'`);
  }
  const given = Object.entries({ '--tls-cert': cert, '--tls-key': key, '--tls-ca': ca, '--tls': tls });
  const [pasted] = given.find(([, value]) => value?.includes('-----BEGIN')) ?? [];
  if (pasted !== undefined) throw new KeyvalError('KV_USAGE', `${pasted} is the path of a file, not its text`);
  if (cert !== undefined && key !== undefined) return { cert, key, ca, isRequired: tls !== 'allow' };
  const [first] = given.find(([, value]) => value !== undefined) ?? [];
  if (first === undefined) return null;
  const missing = given.slice(0, 2).flatMap(([name, value]) => (value === undefined ? name : []));
  throw new KeyvalError('KV_USAGE', `${first} needs ${missing.join(' and ')}; keyval tls init makes certificates`);
}
