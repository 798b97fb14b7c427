import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import test from 'ava';
import { resetSocket } from '../../tools/reset-socket.ts';

test('resetSocket closes a socket whose shutdown is pending', async (t) => {
  await using server = createServer((peer) => peer.on('error', () => undefined).resume()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  await once(socket, 'connect');
  socket.end();
  process.nextTick(resetSocket, socket);
  await t.notThrowsAsync(once(socket, 'close'));
});
