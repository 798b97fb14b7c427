/** Checks that a node's TLS options are consistent. `npm run test:transport -- tls` replaces this module to enable TLS by default. */
import type { NodeTlsFiles } from '../base/ports.ts';
import { usage } from '../errors.ts';
import { explicitValue, type NodeOptions } from './node-options.ts';

/**
 * Returns the paths of the TLS files and whether TLS is required, or null if TLS is not configured.
 * @throws KeyvalError KV_USAGE if the TLS options are invalid or incomplete.
 */
export function tlsFilesOf(options: NodeOptions): NodeTlsFiles | null {
  const { tlsCert: cert, tlsKey: key, tlsCa: ca } = options;
  const tls = explicitValue(options, 'tls');
  const given = Object.entries({ '--tls-cert': cert, '--tls-key': key, '--tls-ca': ca, '--tls': tls });
  const [pasted] = given.find(([, value]) => value?.includes('-----BEGIN')) ?? [];
  if (pasted !== undefined) throw usage(`${pasted} must be a file path, not the file's contents`);
  if (cert !== undefined && key !== undefined) return { cert, key, ca, isRequired: tls !== 'allow' };
  const [first] = given.find(([, value]) => value !== undefined) ?? [];
  if (first === undefined) return null;
  const missing = given.slice(0, 2).flatMap(([name, value]) => (value === undefined ? name : []));
  throw usage(`${first} needs ${missing.join(' and ')}; you can create certificates with keyval tls init`);
}
