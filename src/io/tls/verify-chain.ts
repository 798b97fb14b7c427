/**
 * Lets OpenSSL verify a certificate chain. Node.js exposes path validation only as part of a handshake, so this module
 * runs one in memory. The result is the one a real client gets: it covers signatures, dates, CA flags, path lengths,
 * name constraints and key usages, and it uses whichever trust store Node.js was started with.
 */
import { duplexPair } from 'node:stream';
import { connect, createSecureContext, TLSSocket } from 'node:tls';
import type { TlsTexts } from '../../base/ports.ts';
import { certificateFault, contextOptions, reasonOf } from './tls-context.ts';

/**
 * Returns the reason why a client would reject a server that uses `served`, or null if it would accept the server. Host
 * names are not checked.
 * @param served The server's certificate and key, already validated by `checkedContext`.
 * @param trusted The client's trusted CAs in PEM format, or undefined for the Node.js defaults.
 * @param trustedName The name by which the message refers to these CAs.
 */
export function verifyChain(
  served: TlsTexts,
  trusted: string | undefined,
  trustedName: string,
): Promise<string | null> {
  const [serverEnd, clientEnd] = duplexPair();
  const secureContext = createSecureContext(contextOptions(served));
  const server = new TLSSocket(serverEnd, { isServer: true, secureContext });
  const client = connect({
    socket: clientEnd,
    secureContext: createSecureContext(contextOptions({ ca: trusted })),
    rejectUnauthorized: true,
    checkServerIdentity: () => undefined,
  });
  return new Promise<string | null>((resolve) => {
    const onError = (error: NodeJS.ErrnoException): void =>
      resolve(
        client.authorizationError
          ? certificateFault(error.code ?? '', trustedName)
          : `cannot be used in a TLS handshake: ${reasonOf(error)}`,
      );
    server.on('error', onError);
    client.on('error', onError);
    client.once('secureConnect', () => resolve(null));
  }).finally(() => {
    client.destroy();
    server.destroy();
  });
}
