/**
 * Validates the `tls` option of `connect`. Error messages never include its values, because they may contain a private
 * key.
 */
import { resolve } from 'node:path';
import { bytes, OptionTable, text } from '../../base/option-table.ts';
import type { TlsSettings, TlsTexts } from '../../base/ports.ts';
import { usage } from '../../errors.ts';

/**
 * The client's TLS certificates and key. Give each one either as PEM data or as the path of a PEM file. Files are read
 * again for every new connection.
 */
export interface TlsOptions {
  /**
   * The CA certificates that the nodes' certificates are verified against. The default is the set that Node.js trusts.
   */
  readonly ca?: string | Uint8Array | undefined;
  /** The path of a file with the CA certificates, as an alternative to `ca`. */
  readonly caFile?: string | undefined;
  /**
   * A client certificate whose common name is the user to log in as. By default, the client presents no certificate.
   */
  readonly cert?: string | Uint8Array | undefined;
  /** The path of a file with the client certificate, as an alternative to `cert`. */
  readonly certFile?: string | undefined;
  /** The private key of the client certificate. */
  readonly key?: string | Uint8Array | undefined;
  /** The path of a file with the private key, as an alternative to `key`. */
  readonly keyFile?: string | undefined;
}

const table: OptionTable<TlsOptions> = new OptionTable('connect: tls', {
  ca: bytes,
  caFile: text,
  cert: bytes,
  certFile: text,
  key: bytes,
  keyFile: text,
});

/**
 * Returns the TLS settings, or null if TLS is off. `hasTlsScheme` is true if an endpoint starts with `keyvals://` or
 * `wss://`.
 * @throws KeyvalError KV_USAGE if the option is invalid or contradicts the URL scheme.
 */
export function tlsSettingsOf(given: boolean | TlsOptions | undefined, hasTlsScheme: boolean): TlsSettings | null {
  const tls = given === undefined ? hasTlsScheme : given;
  if (tls === false && hasTlsScheme)
    throw usage('wss:// and keyvals:// require TLS, but tls is false; change the URL or remove the option');
  if (tls === false) return null;
  const options = tls === true ? {} : tls;
  if (typeof options !== 'object') throw usage('connect: tls must be true, false or an object such as { caFile }');
  const fault = table.validate(options) ?? pairFault(options);
  if (fault !== null) throw usage(fault);
  return { ...partsOf(options), allowsPlain: false };
}

function pairFault({ cert, certFile, key, keyFile }: TlsOptions): string | null {
  if (((cert ?? certFile) === undefined) === ((key ?? keyFile) === undefined)) return null;
  return 'a client certificate needs both --tls-cert and --tls-key (tls.cert and tls.key)';
}

function partsOf(options: TlsOptions): Pick<TlsSettings, 'texts' | 'files'> {
  const texts: TlsTexts = {};
  const files: TlsTexts = {};
  for (const part of ['ca', 'cert', 'key'] as const) {
    const [pem, path] = [options[part], options[`${part}File`]];
    texts[part] = pem instanceof Uint8Array ? new TextDecoder().decode(pem) : pem;
    if (path === undefined) continue;
    if (pem !== undefined) throw usage(`tls.${part} and tls.${part}File are mutually exclusive; pass only one`);
    if (path.includes('-----BEGIN')) throw usage(`--tls-${part} (tls.${part}File) must be a file path, got PEM data`);
    files[part] = resolve(path);
  }
  return { texts, files };
}
