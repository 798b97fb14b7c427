/**
 * The client side of TLS: loads trusted CAs and client certificates, connects, and explains handshake failures.
 * Certificate verification cannot be disabled.
 *
 * The settings are plain data, so that they can be passed to worker threads.
 */
import { X509Certificate } from 'node:crypto';
import { isIP, type Socket, type TcpNetConnectOpts } from 'node:net';
import { connect, type SecureContext, type TLSSocket } from 'node:tls';
import type { Address, TlsSettings, TlsTexts } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { readNamedFile } from '../fs/watched-file.ts';
import { certificateFault, checkedContext, nameFault, reasonOf } from './tls-context.ts';

const parts = ['ca', 'cert', 'key'] as const;

/** Caches the secure context built from each settings object. */
const contexts: WeakMap<TlsSettings, SecureContext> = new WeakMap();

/** The error for a peer that replied to the TLS handshake with something other than TLS. */
export class PeerHasNoTlsError extends KeyvalError {}

class HostMismatchError extends Error {}

/**
 * Reads the TLS files named in `settings` and returns a secure context. `settings.texts` is updated only if the files
 * are valid.
 * @throws KeyvalError KV_USAGE if a file is unreadable or invalid.
 */
export function loadTls(settings: TlsSettings): SecureContext {
  const texts: TlsTexts = { ...settings.texts };
  for (const part of parts) {
    const path = settings.files[part];
    if (path !== undefined)
      texts[part] = readNamedFile({ option: `--tls-${part} (tls.${part}File)`, path, isPem: true });
  }
  return contextOf(settings, texts);
}

function contextOf(settings: TlsSettings, texts: TlsTexts): SecureContext {
  const known = contexts.get(settings);
  if (known !== undefined && parts.every((part) => texts[part] === settings.texts[part])) return known;
  const { ca = 'tls.ca', cert = 'tls.cert', key = 'tls.key' } = settings.files;
  const context = checkedContext(texts, { ca, cert, key });
  settings.texts = texts;
  contexts.set(settings, context);
  return context;
}

/** Reloads the TLS files. If they are invalid, for example halfway through a renewal, uses the last valid contents. */
function latestContext(settings: TlsSettings): SecureContext {
  try {
    return loadTls(settings);
  } catch (error) {
    const { files, texts } = settings;
    if (parts.some((part) => files[part] !== undefined && texts[part] === undefined)) throw error;
    return contextOf(settings, texts);
  }
}

/** Opens a TLS connection. The socket emits `secureConnect` once the certificate is verified for `options.host`. */
export function connectTls(options: TcpNetConnectOpts & Address, settings: TlsSettings): Socket {
  const { host, foundAs = host } = options;
  return connect({
    ...options,
    ...(isIP(host) === 0 ? { servername: host } : {}),
    secureContext: latestContext(settings),
    rejectUnauthorized: true, // This overrides NODE_TLS_REJECT_UNAUTHORIZED.
    checkServerIdentity: (_, { raw }) => {
      const certificate = new X509Certificate(raw);
      const fault = nameFault(certificate, host) && nameFault(certificate, foundAs);
      return fault === null ? undefined : new HostMismatchError(fault);
    },
  });
}

/** Converts a TLS handshake failure to a KV_TLS error with an explanation. Network errors are returned unchanged. */
export function handshakeError(cause: NodeJS.ErrnoException, socket: Socket): Error {
  const { code = '' } = cause;
  if ((socket as TLSSocket).authorizationError) {
    const fault =
      cause instanceof HostMismatchError ? cause.message : certificateFault(code, '--tls-ca (the option tls.caFile)');
    return new KeyvalError('KV_TLS', `the node's certificate ${fault}`, { cause });
  }
  if (!code.startsWith('ERR_SSL_') && code !== 'EPROTO') return cause;
  const reason = reasonOf(cause);
  if (/wrong version number|packet length too long/.test(reason)) {
    return new PeerHasNoTlsError(
      'KV_TLS',
      'the node does not have TLS enabled; start it with --tls-cert and --tls-key',
      {
        cause,
      },
    );
  }
  return new KeyvalError('KV_TLS', `the TLS handshake failed: ${reason}`, { cause });
}
