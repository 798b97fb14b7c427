/** The limit on accepted connections, and the release of each connection when it ends. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import test from 'ava';
import type { Channel, ChannelHandler } from '../../../src/base/ports.ts';
import { type Acceptor, listen } from '../../../src/io/net/acceptor.ts';

const CONNECTIONS_MAX = 3;

class Echoes {
  readonly ended: Promise<void>[] = [];

  accept(channel: Channel): ChannelHandler {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.ended.push(promise);
    return {
      received: (chunk) => void channel.write(chunk.slice()),
      drained: () => undefined,
      ended: () => resolve(),
    };
  }
}

async function connected({ address }: Acceptor): Promise<Socket> {
  const socket = connect(address.port, address.host);
  await once(socket, 'connect');
  return socket;
}

/** Sends `text` and returns the reply, or '' if the server closes the connection. */
async function echo(socket: Socket, text: string): Promise<string> {
  const answer = new Promise<string>((resolve) => {
    socket.once('data', (chunk) => resolve(chunk.toString()));
    socket.once('close', () => resolve(''));
  });
  socket.on('error', () => undefined);
  socket.write(text);
  return answer;
}

test('the acceptor rejects connections above its limit and accepts new ones after others have ended', async (t) => {
  const echoes = new Echoes();
  const turnedAway: string[] = [];
  const crowd = {
    connectionsMax: CONNECTIONS_MAX,
    evictOne: () => null,
    onRejected: (from: string) => void turnedAway.push(from),
  };
  const acceptor = await listen({ host: '127.0.0.1', port: 0 }, (channel) => echoes.accept(channel), null, crowd);
  for (let round = 1; round <= 3; round += 1) {
    const sockets: Socket[] = [];
    for (let count = 0; count < CONNECTIONS_MAX; count += 1) sockets.push(await connected(acceptor));
    const answers = await Promise.all(sockets.map((socket, index) => echo(socket, `${round}.${index}`)));
    t.deepEqual(answers, [`${round}.0`, `${round}.1`, `${round}.2`]);
    t.is(await echo(await connected(acceptor), 'one too many'), '');
    t.is(turnedAway.length, round);
    for (const socket of sockets) socket.end();
    await Promise.all(echoes.ended);
  }
  acceptor.close();
});
