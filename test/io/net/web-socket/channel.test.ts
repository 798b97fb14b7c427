/** A WebSocket between the client's transport and the node's HTTP server behaves as a channel. */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { WebSocket } from 'ws';
import { parseEndpoint } from '../../../../src/base/endpoint.ts';
import type { Address, Channel, ChannelHandler } from '../../../../src/base/ports.ts';
import { listen } from '../../../../src/io/net/acceptor.ts';
import { tcpTransport } from '../../../../src/io/net/tcp-transport.ts';
import { MESSAGE_BYTES_MAX, type WebSocketChannel } from '../../../../src/io/net/web-socket/channel.ts';
import { until } from '../../../../tools/until.ts';
import { webSocketServer } from '../../../helpers/web-sockets.ts';

class Side implements ChannelHandler {
  readonly channel: WebSocketChannel;
  readonly chunks: Buffer[] = [];
  readonly endings: (Error | null)[] = [];
  bytes = 0;
  drains = 0;

  constructor(channel: Channel) {
    this.channel = channel as WebSocketChannel;
  }

  received(chunk: Uint8Array): void {
    this.chunks.push(Buffer.from(chunk));
    this.bytes += chunk.length;
  }

  drained(): void {
    this.drains += 1;
  }

  ended(error: Error | null): void {
    this.endings.push(error);
  }
}

async function serve(t: ExecutionContext): Promise<{ url: string; accepted: Promise<Side> }> {
  const { promise: accepted, resolve } = Promise.withResolvers<Side>();
  const http = webSocketServer((channel) => {
    const side = new Side(channel);
    t.teardown(() => channel.destroy());
    resolve(side);
    return side;
  });
  const acceptor = await listen({ host: '127.0.0.1', port: 0 }, (tcp) => new Side(tcp), http.accept.bind(http));
  t.teardown(() => acceptor.close());
  return { url: `ws://127.0.0.1:${acceptor.address.port}/any/path`, accepted };
}

async function dial(url: string, timeoutMs = 10_000): Promise<Side> {
  const { promise, resolve } = Promise.withResolvers<Side>();
  const handlerOf = (channel: Channel): Side => {
    const side = new Side(channel);
    resolve(side);
    return side;
  };
  await tcpTransport.connect(parseEndpoint(url) as Address, handlerOf, timeoutMs);
  return promise;
}

async function pair(t: ExecutionContext): Promise<Record<'client' | 'node', Side>> {
  const { url, accepted } = await serve(t);
  return { client: await dial(url), node: await accepted };
}

for (const [from, to] of [
  ['client', 'node'],
  ['node', 'client'],
] as const) {
  test(`if the ${to} pauses reading, the ${from} gets backpressure and no bytes are lost`, async (t) => {
    const { [from]: sender, [to]: receiver } = await pair(t);
    const bytes = randomBytes(24 * 1024 * 1024 + 1);
    const original = Buffer.from(bytes);
    receiver.channel.pause();
    t.false(sender.channel.write(bytes));
    // The pong is queued after the data, and the sender must still be notified when everything is written.
    receiver.channel.ping();
    receiver.channel.write(Uint8Array.of(1));
    await until(() => sender.bytes === 1);
    t.deepEqual([receiver.bytes, sender.drains], [0, 0]);
    receiver.channel.resume();
    await until(() => sender.drains === 1 && receiver.bytes === bytes.length);
    t.true(Buffer.concat(receiver.chunks).equals(original));
    t.true(bytes.equals(original), 'masking does not change the bytes of the caller');
  });

  test(`when the ${from} closes the connection, its last bytes still arrive`, async (t) => {
    const { [from]: sender, [to]: receiver } = await pair(t);
    t.true(sender.channel.write(Uint8Array.of(1, 2, 3)));
    sender.channel.end();
    await until(() => sender.endings.length > 0 && receiver.endings.length > 0);
    t.deepEqual([...Buffer.concat(receiver.chunks)], [1, 2, 3]);
    t.deepEqual([sender.endings, receiver.endings], [[null], [null]]);
  });
}

for (const [title, message, code] of [
  ['a text message', 'HELO', 1003],
  ['a message above the size limit', Buffer.alloc(MESSAGE_BYTES_MAX + 1), 1009],
] as const) {
  test(`a node that receives ${title} closes the WebSocket with code ${code}`, async (t) => {
    const { url, accepted } = await serve(t);
    const webSocket = new WebSocket(url);
    await once(webSocket, 'open');
    webSocket.send(message);
    webSocket.send(Buffer.of(1));
    t.is((await once(webSocket, 'close'))[0], code);
    const node = await accepted;
    await until(() => node.endings.length === 1);
    t.is(node.bytes, 0);
  });
}

test('a backlog of pings does not close the connection, and the last one gets its pong', async (t) => {
  const { url } = await serve(t);
  const webSocket = new WebSocket(url);
  await once(webSocket, 'open');
  const pongs: string[] = [];
  webSocket.on('pong', (payload) => pongs.push(String(payload)));
  for (let ping = 1; ping <= 200; ping += 1) webSocket.ping(`${ping}`);
  await until(() => pongs.includes('200'));
  t.is(webSocket.readyState, WebSocket.OPEN);
});

for (const [status, message] of [
  [404, /got 404; check the path, that the proxy forwards the Upgrade/],
  [502, /got 502; check that the proxy can reach a node/],
  [null, /^no WebSocket handshake within 1000 ms$/],
] as const) {
  test(`connecting fails with an explanation if the server replies to the handshake with ${status ?? 'nothing'}`, async (t) => {
    const server = createServer((_, response) => status && response.writeHead(status).end('<html>'));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => server.close().closeAllConnections());
    const url = `ws://127.0.0.1:${(server.address() as AddressInfo).port}`;
    await t.throwsAsync(dial(url, status === null ? 1000 : 10_000), { message });
  });
}
