/** Produces the first bytes of a TLS handshake. */
import { Duplex } from 'node:stream';
import { connect } from 'node:tls';

/** Returns the ClientHello of a TLS client. */
export function clientHello(): Promise<Buffer> {
  return new Promise((resolve) => {
    connect({ socket: new Duplex({ read: () => undefined, write: (chunk) => resolve(chunk) }) });
  });
}
