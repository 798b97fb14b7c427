/**
 * A minimal client for a TCP echo server, whose speed is the baseline of the cluster benchmark. It uses one connection,
 * keeps one frame in flight per request loop, and sends all frames of an event-loop turn in one write. Replies arrive
 * in order, so frames need no IDs. The server runs in a separate process.
 */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { Child } from '../child.ts';
import { frameBytes } from './cases.ts';
import { type Repeated, serveContender } from './measure.ts';

const noCheck = (): void => undefined;

serveContender(async () => {
  const server = new Child(new URL('./baseline-servers.ts', import.meta.url));
  const port = await server.ask<number>('echo');
  let socket: Socket | null = null;
  return {
    repeated: async ({ operation, loops }) => {
      socket?.destroy();
      socket = connect({ port, host: '127.0.0.1', noDelay: true });
      await once(socket, 'connect');
      return echoLoops(socket, loops, frameBytes(operation));
    },
    serverMicros: () => server.ask('micros'),
  };
});

function echoLoops(socket: Socket, loops: number, bytes: number): Repeated[] {
  const frames = Buffer.alloc(loops * bytes, '.');
  const waiting: (() => void)[] = [];
  let unsent = 0;
  let received = 0;
  const flush = (): void => {
    socket.write(frames.subarray(0, unsent * bytes));
    unsent = 0;
  };
  socket.on('data', (chunk) => {
    received += chunk.length;
    for (; received >= bytes; received -= bytes) waiting.shift()?.();
  });
  const ask = (): Promise<void> => {
    if (unsent === 0) setImmediate(flush);
    unsent += 1;
    return new Promise((arrived) => waiting.push(arrived));
  };
  return Array.from({ length: loops }, () => ({ ask, check: noCheck }));
}
