/** The option `tls` of `connect`. No message shows a value of it: one may be a private key. */
import { resolve } from 'node:path';
import { bytes, OptionTable, text } from '../../base/option-table.ts';
import type { TlsSettings, TlsTexts } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';

/** Each in PEM form, or as the path of a file that is read again for every new connection. */
export interface TlsOptions {
  /** Authorities that sign the nodes' certificates; default: those that Node.js trusts. */
  readonly ca?: string | Uint8Array | undefined;
  readonly caFile?: string | undefined;
  /** A client certificate, whose common name is a user's; default none. */
  readonly cert?: string | Uint8Array | undefined;
  readonly certFile?: string | undefined;
  /** Its private key. */
  readonly key?: string | Uint8Array | undefined;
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

/** `isAsked`: an endpoint begins with `keyvals://` or `wss://`. Null: no TLS. @throws KeyvalError KV_USAGE */
export function tlsSettingsOf(given: boolean | TlsOptions | undefined, isAsked: boolean): TlsSettings | null {
  const tls = given === undefined ? isAsked : given;
  if (tls === false && isAsked)
    throw usage('wss:// or keyvals:// asks for TLS, and tls is false; leave out one of the two');
  if (tls === false) return null;
  const options = tls === true ? {} : tls;
  if (typeof options !== 'object') throw usage('connect: tls is true, false or an object such as { caFile }');
  const fault = table.fault(options) ?? pairFault(options);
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
    if (pem !== undefined) throw usage(`tls.${part} and tls.${part}File: give one of the two`);
    if (path.includes('-----BEGIN')) throw usage(`--tls-${part} (tls.${part}File) is the path of a file, not its text`);
    files[part] = resolve(path);
  }
  return { texts, files };
}

function usage(message: string): KeyvalError {
  return new KeyvalError('KV_USAGE', message);
}
