/**
 * Finds out which node is listening at an address. The node may advertise a different address, and a peer login
 * requires the caller to know that address (login-proofs.ts). The probe therefore logs in as a client, reads the
 * welcome message, and disconnects.
 */

import { formatAddress } from '../../base/address.ts';
import type { Address, Channel } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { Role, type Welcome } from '../../protocol/hello-codec.ts';
import { CLIENT_FRAME_LENGTH_MAX } from '../../protocol/limits.ts';
import { Caller } from '../../protocol/login.ts';
import { Connection, type FrameHandler } from '../connection/connection.ts';
import type { Connections } from '../connection/connections.ts';
import type { NodeContext } from '../context.ts';

/** The timeout for connecting, and separately for the login. */
const PROBE_MS = 2000;

/** The identity that a probed node reports. */
export type ProbeReply = Pick<Welcome, 'address' | 'nodeId' | 'clusterId'>;

/** Returns the identity of the node at `address`. Rejects if the connection or the login fails. */
export async function probeAddress(
  address: Address,
  context: NodeContext,
  connections: Connections,
): Promise<ProbeReply> {
  const probe = new Probe(formatAddress(address), context, connections);
  await context.ports.transport.connect(address, (channel) => probe.open(channel), PROBE_MS);
  return probe.reply;
}

class Probe implements FrameHandler {
  readonly reply: Promise<ProbeReply>;
  readonly #context: NodeContext;
  readonly #connections: Connections;
  readonly #caller: Caller;
  readonly #at: string;
  #resolve: (reply: ProbeReply) => void = () => undefined;
  #reject: (error: Error) => void = () => undefined;

  constructor(at: string, context: NodeContext, connections: Connections) {
    const { settings, ports } = context;
    const { cluster, address, secret } = settings;
    const fields = {
      role: Role.client,
      flags: 0,
      cluster,
      name: `${address} looks for nodes`,
      owner: null,
      peer: null,
    };
    this.#at = at;
    this.#context = context;
    this.#connections = connections;
    this.#caller = new Caller(fields, secret, ports.crypto, ports.random);
    this.reply = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    this.reply.catch(() => undefined); // Avoid an unhandled rejection before the promise is awaited.
  }

  open(channel: Channel): Connection {
    const { ports } = this.#context;
    const connection = new Connection(this.#connections.nextId(), channel, ports.turn, this, () =>
      this.#context.touch(),
    );
    connection.decoder.lengthMax = CLIENT_FRAME_LENGTH_MAX;
    this.#caller.start(connection.frames);
    connection.loginTimer = ports.timers.after(PROBE_MS, () => {
      this.#reject(new Error(`no reply within ${PROBE_MS} ms`));
      connection.destroy();
    });
    return connection;
  }

  frame(connection: Connection): void {
    try {
      const welcome = this.#caller.received(connection.decoder, connection.frames);
      if (welcome === null) return;
      const { nodeId, clusterId, address } = welcome;
      this.#resolve({ nodeId, clusterId, address: address === '' ? this.#at : address });
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      this.#reject(error);
    }
    connection.destroy();
  }

  badLength(): void {
    this.#reject(new Error('the server at this address is not a keyval node'));
  }

  closed(_: Connection, error: Error | null): void {
    this.#reject(error ?? new Error('the connection was closed during the login'));
  }
}
