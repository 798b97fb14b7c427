/** When a channel lets its sender continue, tested with a socket that accepts all writes immediately. */
import type { Socket } from 'node:net';
import { Writable } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import test from 'ava';
import { BURST_BYTES_MAX, SocketChannel } from '../../../src/io/net/socket-channel.ts';
import { sendFragments } from '../../../src/protocol/chunks.ts';
import { WriterQueue } from '../../../src/protocol/writer-queue.ts';
import { ManualTurn } from '../../helpers/manual-turn.ts';

function joined() {
  const nothing = (): void => undefined;
  const taken = { bytes: 0 };
  const write = ({ length }: Buffer, _: string, done: () => void): void => {
    taken.bytes += length;
    done();
  };
  const socket = Object.assign(new Writable({ write }), { setNoDelay: nothing, setKeepAlive: nothing });
  const handler = { received: nothing, drained: () => queue.drained(), ended: () => queue.close() };
  const channel = new SocketChannel(socket as unknown as Socket, () => handler);
  const queue: WriterQueue = new WriterQueue(channel, new ManualTurn().turn);
  return { socket, queue, taken };
}

test('a chunked send fails at the first chunk that is written to a destroyed socket', async (t) => {
  const { socket, queue } = joined();
  await Promise.resolve(); // From here on, promise callbacks run before the socket's `close` event.
  socket.destroy();
  t.false(await queue.sendPieces([new Uint8Array(16)]));
});

test('a large value is sent over several event-loop iterations, even if the receiver is fast', async (t) => {
  const { queue, taken } = joined();
  const sent = sendFragments(queue, 1, new Uint8Array(4 * BURST_BYTES_MAX));
  await nextTurn();
  t.is(Math.floor(taken.bytes / BURST_BYTES_MAX), 1);
  await sent;
  t.is(Math.floor(taken.bytes / BURST_BYTES_MAX), 4);
});
