/** Closes TCP connections abruptly, for the tools that inject faults. */
import type { Socket } from 'node:net';

/**
 * Resets the connection, or just closes it if an `end()` is in progress. In that state, `resetAndDestroy` fails with
 * EINVAL and leaks the handle, and its thread can never exit.
 */
export function resetSocket(socket: Socket): void {
  if (socket.writableEnded && !socket.writableFinished) socket.destroy();
  else socket.resetAndDestroy();
}
