/** Writes that bypass a socket's stream, and the fallback to the stream. */
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { descriptorOf, NO_DESCRIPTOR } from '../../../src/io/net/direct-write.ts';
import { SocketChannel } from '../../../src/io/net/socket-channel.ts';

/** Returns a channel and the paused socket at its other end. `prepare` may alter the channel's socket first. */
async function connectedPair(t: ExecutionContext, prepare: (socket: Socket) => void = () => undefined) {
  const server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[far]] = (await Promise.all([once(server, 'connection'), once(socket, 'connect')])) as [[Socket], unknown];
  server.close();
  t.teardown(() => {
    far.destroy();
    socket.destroy();
  });
  prepare(socket);
  const drained = Promise.withResolvers<void>();
  const ended = Promise.withResolvers<Error | null>();
  const handler = { received: () => undefined, drained: drained.resolve, ended: ended.resolve };
  return {
    channel: new SocketChannel(socket, () => handler),
    socket,
    far,
    drained: drained.promise,
    ended: ended.promise,
  };
}

function hideDescriptor(socket: Socket): void {
  Object.defineProperty((socket as unknown as { _handle: object })._handle, 'fd', { value: undefined });
}

for (const [title, prepare, isDirect] of [
  ['with a descriptor', undefined, process.platform !== 'win32'],
  ['without a descriptor', hideDescriptor, false],
] as const) {
  test(`${title}, bytes arrive in order when the kernel's buffer fills up`, async (t) => {
    const { channel, socket, far, drained } = await connectedPair(t, prepare);
    const sent: Buffer[] = [];
    const send = (): boolean => {
      const bytes = Buffer.alloc(30_011, `piece ${sent.length};`);
      sent.push(bytes);
      return channel.write(bytes);
    };
    t.true(send());
    t.is(socket.bytesWritten === 0, isDirect, 'the stream counts only the bytes that pass through it');
    while (send());
    const received: Buffer[] = [];
    far.on('data', (chunk: Buffer) => received.push(chunk)).resume();
    // These writes must queue behind the stream's data, although the kernel has space again.
    far.once('data', send);
    send();
    await Promise.all([drained, once(far, 'data')]);
    send();
    channel.end();
    await once(far, 'end');
    t.true(Buffer.concat(received).equals(Buffer.concat(sent)));
  });

  test(`${title}, a write to a reset connection ends the channel with an error`, async (t) => {
    const { channel, far, ended } = await connectedPair(t, prepare);
    far.resetAndDestroy();
    while (channel.write(new Uint8Array(1))) await nextTurn();
    t.regex(((await ended) as NodeJS.ErrnoException).code ?? '', /^(?:ECONNRESET|EPIPE)$/);
    t.false(channel.write(new Uint8Array(1)));
  });
}

test('a destroyed channel does not write to its descriptor, which may have been reused', async (t) => {
  const first = await connectedPair(t);
  first.channel.destroy();
  await nextTurn();
  const second = await connectedPair(t);
  t.false(first.channel.write(Buffer.from('stale')));
  second.channel.write(Buffer.from('fresh'));
  second.channel.end();
  t.is(Buffer.concat(await second.far.toArray()).toString(), 'fresh');
});

test('only the descriptor of a connected socket without TLS is used', async (t) => {
  const { socket } = await connectedPair(t);
  const { _handle } = socket as unknown as { _handle: object };
  const file = openSync(import.meta.filename, 'r');
  t.teardown(() => closeSync(file));
  for (const other of [
    { _handle, encrypted: true },
    { _handle, connecting: true },
    { _handle: { fd: file } },
    { _handle: { fd: -1 } },
    { _handle: { fd: 2 ** 30 } },
    { _handle: null },
  ]) {
    t.is(descriptorOf(other as unknown as Socket), NO_DESCRIPTOR);
  }
});
