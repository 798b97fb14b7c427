/** The binary protocol and HTTP share one port, with and without TLS. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import type { Address, Channel, ChannelHandler } from '../../../src/base/ports.ts';
import { type HttpConnectionInfo, listen, type OnHttp } from '../../../src/io/net/acceptor.ts';
import type { Issued } from '../../../src/io/tls/certificate-authority.ts';
import { TlsServer } from '../../../src/io/tls/tls-server.ts';
import { Certificates } from '../../../tools/certificates.ts';
import { until } from '../../../tools/until.ts';

const own = new Certificates();
test.after.always(() => own[Symbol.dispose]());
const ca = readFileSync(own.authority.cert, 'utf8');
const read = ({ cert, key }: Issued): Issued => ({ cert: readFileSync(cert, 'utf8'), key: readFileSync(key, 'utf8') });
const node = read(own.authority.node(['127.0.0.1'], 1));
const alice = read(own.authority.client('alice', 1));

interface Port {
  readonly address: Address;
  readonly open: Set<Channel>;
  readonly facts: HttpConnectionInfo[];
}

/** Opens a port that echoes HTTP bodies and replies to frames with the name in the client's certificate. */
async function port(t: ExecutionContext, trusted: { ca?: string } = { ca }): Promise<Port> {
  const [open, facts] = [new Set<Channel>(), [] as HttpConnectionInfo[]];
  const http = createServer(async (request, response) => response.end(await text(request)));
  const accept = (channel: Channel): ChannelHandler => {
    open.add(channel);
    const received = (): void => void channel.write(Buffer.from(`${channel.certificateName} ${channel.tlsFault}`));
    return { received, drained: () => undefined, ended: () => t.true(open.delete(channel)) };
  };
  const onHttp: OnHttp = (socket, told) => {
    facts.push(told);
    http.emit('connection', socket);
  };
  const server = new TlsServer({ ...node, ...trusted }, true);
  const acceptor = await listen({ host: '127.0.0.1', port: 0 }, accept, onHttp, null, server);
  t.teardown(() => acceptor.close());
  return { address: acceptor.address, open, facts };
}

test('an HTTP or HTTPS request arrives intact on the port that also serves the binary protocol', async (t) => {
  using foreign = new Certificates();
  const { address, open, facts } = await port(t);
  const body = Array.from({ length: 50_000 }, (_, index) => index).join();
  const post = async (socket: Socket): Promise<void> => {
    socket.write(`POST / HTTP/1.0\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
    t.true((await text(socket)).endsWith(`\r\n\r\n${body}`));
  };
  await post(connect(address));
  for (const pair of [{}, alice, read(foreign.authority.client('alice', 1))])
    await post(connectTls({ ...address, ca, ...pair }));
  t.deepEqual(facts, [
    { isTls: false, certificateName: null, isPlainRejected: true },
    ...[null, 'alice'].map((certificateName) => ({ isTls: true, certificateName, isPlainRejected: false })),
    {
      isTls: true,
      certificateName: null,
      isPlainRejected: false,
      tlsFault:
        "the client's certificate is not signed by an authority in the node's --tls-ca, or an intermediate certificate is missing or wrong",
    },
  ]);
  t.is(open.size, 0);
});

test("the server takes a client's name from its TLS certificate only if it has a CA to verify the certificate", async (t) => {
  for (const [trusted, answer] of [
    [{ ca }, 'alice null'],
    [{}, 'null null'],
  ] as const) {
    const { address, open } = await port(t, trusted);
    t.is(await text(connectTls({ ...address, ca, ...alice }).end('\0')), answer);
    await until(() => open.size === 0);
  }
});

test('a corrupt TLS record closes the connection', async (t) => {
  const { address, open } = await port(t);
  const below = connect(address).on('error', () => undefined);
  const secured = connectTls({ socket: below, host: address.host, ca }).on('error', () => undefined);
  t.teardown(() => secured.destroy());
  secured.write('\0');
  await once(secured, 'data');
  below.write(Buffer.concat([Buffer.of(0x17, 3, 3, 0, 32), Buffer.alloc(32)]));
  await until(() => open.size === 0);
});

test('a TLS connection can be destroyed while its peer is not reading', async (t) => {
  const { address, open } = await port(t);
  const secured = connectTls({ ...address, ca }).on('error', () => undefined);
  t.teardown(() => secured.destroy());
  secured.write('\0');
  await once(secured, 'readable');
  for (const channel of open) {
    t.false(channel.write(new Uint8Array(32 * 1024 * 1024)));
    channel.destroy();
  }
  await until(() => open.size === 0);
});
