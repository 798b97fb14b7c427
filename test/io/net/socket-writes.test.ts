/** Writes to a channel whose socket is full or reset. */
import { createHook } from 'node:async_hooks';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { SocketChannel } from '../../../src/io/net/socket-channel.ts';

/** Returns a channel and the paused socket at its other end. */
async function connectedPair(t: ExecutionContext) {
  const server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[far]] = (await Promise.all([once(server, 'connection'), once(socket, 'connect')])) as [[Socket], unknown];
  server.close();
  t.teardown(() => {
    far.destroy();
    socket.destroy();
  });
  const drained = Promise.withResolvers<void>();
  const ended = Promise.withResolvers<Error | null>();
  const handler = { received: () => undefined, drained: drained.resolve, ended: ended.resolve };
  return {
    channel: new SocketChannel(socket, () => handler),
    far,
    drained: drained.promise,
    ended: ended.promise,
  };
}

test("bytes arrive in order when the kernel's buffer fills up", async (t) => {
  const { channel, far, drained } = await connectedPair(t);
  const sent: Buffer[] = [];
  const send = (): boolean => {
    const bytes = Buffer.alloc(30_011, `piece ${sent.length};`);
    sent.push(bytes);
    return channel.write(bytes);
  };
  t.true(send());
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

test('a write after a TCP reset closes the connection with an error', async (t) => {
  const { channel, far, ended } = await connectedPair(t);
  far.resetAndDestroy();
  while (channel.write(new Uint8Array(1))) await nextTurn();
  t.regex(((await ended) as NodeJS.ErrnoException).code ?? '', /^(?:ECONNRESET|EPIPE)$/);
  t.false(channel.write(new Uint8Array(1)));
});

test('a write that the kernel accepts immediately schedules no tick', async (t) => {
  const { channel } = await connectedPair(t);
  const created: string[] = [];
  const hook = createHook({ init: (_id, type) => void created.push(type) }).enable();
  const isAccepted = channel.write(new Uint8Array(100));
  hook.disable();
  t.true(isAccepted);
  t.false(created.includes('TickObject'));
});
