/**
 * Finds out which node is listening at an address. The node may advertise a different address, and a peer login
 * requires the caller to know that address (login-proofs.ts). The probe therefore logs in as a client, reads the
 * welcome message, and disconnects.
 */

import type { Address, Channel } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { Role, type Welcome } from '../../protocol/hello-codec.ts';
import { CLIENT_FRAME_LENGTH_MAX, PEER_CONNECT_TIMEOUT_MS } from '../../protocol/limits.ts';
import { Caller } from '../../protocol/login.ts';
import type { Connection, FrameHandler } from '../connection/connection.ts';
import type { Connections } from '../connection/connections.ts';
import type { NodeContext } from '../context.ts';

/** The timeout for connecting, and separately for the login. */
const PROBE_MS = PEER_CONNECT_TIMEOUT_MS;

/** The identity that a probed node reports. */
export type ProbeReply = Pick<Welcome, 'address' | 'nodeId' | 'clusterId'>;

/** Returns the identity of the node at `address`. Rejects if the connection or the login fails. */
export async function probeAddress(
  address: Address,
  context: NodeContext,
  connections: Connections,
): Promise<ProbeReply> {
  const { settings, ports } = context;
  const name = `${settings.address} looks for nodes`;
  const hello = { role: Role.client, flags: 0, cluster: settings.cluster, name, owner: null, peer: null };
  const caller = new Caller(hello, settings.secret, ports.crypto, ports.random);
  const { promise, resolve, reject } = Promise.withResolvers<ProbeReply>();
  promise.catch(() => undefined); // Avoid an unhandled rejection before the promise is awaited.

  const handler: FrameHandler = {
    frame(connection) {
      try {
        const welcome = caller.received(connection.decoder, connection.frames);
        if (welcome === null) return;
        resolve(welcome);
      } catch (error) {
        if (!(error instanceof KeyvalError)) throw error;
        reject(error);
      }
      connection.destroy();
    },
    badLength: () => reject(new Error('the server at this address is not a keyval node')),
    closed: (_, error) => reject(error ?? new Error('the connection was closed during the login')),
  };
  const logIn = (channel: Channel): Connection => {
    const connection = connections.dialled(channel, handler, CLIENT_FRAME_LENGTH_MAX);
    caller.start(connection.frames);
    connection.loginTimer = ports.timers.after(PROBE_MS, () => {
      reject(new Error(`no reply within ${PROBE_MS} ms`));
      connection.destroy();
    });
    return connection;
  };
  await ports.transport.connect(address, logIn, PROBE_MS);
  return promise;
}
