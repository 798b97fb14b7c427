/**
 * Reserves a port for a server that cannot listen on port 0, such as etcd, or that restarts on the same port.
 *
 * Listening on port 0 and closing again is not a reservation, because the kernel can assign that port again before the
 * server starts. The ports here are below the kernel's ephemeral range. They are divided into blocks, and a process owns
 * a block while it listens on the block's last port, so concurrent test files never receive the same port.
 */
import { randomInt } from 'node:crypto';
import { createServer } from 'node:net';
import { probe } from './cluster/addresses.ts';

const HOST = '127.0.0.1';
/** The lowest port that is reserved. `fetch` and browsers reject a list of ports, of which 10080 is the highest. */
export const FIRST_PORT = 10_100;
const BLOCKS = 1000;
const BLOCK_SIZE = 10;

/** Returns a free port. No other caller receives it, or one of the next eight ports, until this process exits. */
export async function reservePort(): Promise<number> {
  const firstBlock = randomInt(BLOCKS);
  for (let offset = 0; offset < BLOCKS; offset++) {
    const port = FIRST_PORT + ((firstBlock + offset) % BLOCKS) * BLOCK_SIZE;
    if ((await listenUntilExit(port + BLOCK_SIZE - 1)) && (await probe({ host: HOST, port })) === 'free') return port;
  }
  throw new Error(`No port from ${FIRST_PORT} to ${FIRST_PORT + BLOCKS * BLOCK_SIZE - 1} can be reserved on ${HOST}.`);
}

/** Occupies `port` until this process exits, without keeping the process alive. Returns false if the port is in use. */
function listenUntilExit(port: number): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const server = createServer((socket) => socket.destroy()).unref();
    server.once('error', (error: NodeJS.ErrnoException) =>
      error.code === 'EADDRINUSE' ? resolve(false) : reject(error),
    );
    server.listen({ host: HOST, port, exclusive: true }, () => resolve(true));
  });
}
