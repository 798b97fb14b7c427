/** The source address of a node's outgoing connections. The tests use ports 27311 and 27312. */
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import type { ExecutionContext } from 'ava';
import type { Channel, ChannelHandler } from '../../../src/base/ports.ts';
import { tcpTransport, tcpTransportOf } from '../../../src/io/net/tcp-transport.ts';
import { needs } from '../../helpers/needs.ts';

const test = needs('loopback-addresses');
const TIMEOUT_MS = 10_000;
const ignoring = (): ChannelHandler => ({
  received: () => undefined,
  drained: () => undefined,
  ended: () => undefined,
});

/** Connects to a server on `host`, and returns the client's address as the server sees it. */
async function seenFrom(t: ExecutionContext, host: string, port: number, transport: typeof tcpTransport) {
  const server = createServer().listen(port, host);
  await once(server, 'listening');
  const accepted = once(server, 'connection') as Promise<[Socket]>;
  const channel: Channel = await transport.connect({ host, port }, ignoring, TIMEOUT_MS);
  const [socket] = await accepted;
  t.teardown(() => {
    channel.destroy();
    socket.destroy();
    server.close();
  });
  return socket.remoteAddress;
}

test('a node on a loopback address connects from that address, so that its peers can identify it', async (t) => {
  t.is(await seenFrom(t, '127.0.0.12', 27311, tcpTransportOf('127.0.0.11')), '127.0.0.11');
});

test('a node on a non-loopback address lets the operating system choose the source address', async (t) => {
  t.is(await seenFrom(t, '127.0.0.12', 27312, tcpTransportOf('192.0.2.7')), '127.0.0.1');
  t.is(await seenFrom(t, '127.0.0.13', 27312, tcpTransport), '127.0.0.1');
});
