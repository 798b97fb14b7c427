/**
 * Spreads the cleanup of disconnected sockets over several event-loop turns. When a proxy restarts, thousands of
 * connections end at the same time, and closing them all in one turn would delay requests and heartbeats by half a
 * second.
 *
 * A handler may therefore be notified of a close several turns late.
 */
import { Socket } from 'node:net';

export const HANG_UPS_PER_ROUND = 32;

/**
 * Captured at load time. Fake timers in an application's tests could swallow a callback and stall the queue forever.
 */
const { setImmediate } = globalThis;
const waiting: (() => void)[] = [];
let handled = 0;

/** Runs `close` immediately, or queues it for a later event-loop turn if the current batch of closes is full. */
export function paceHangUp(close: () => void): void {
  if (handled >= HANG_UPS_PER_ROUND) {
    if (waiting.push(close) === 1) setImmediate(nextRound);
    return;
  }
  handled += 1;
  close();
}

function nextRound(): void {
  const share = waiting.splice(0, HANG_UPS_PER_ROUND);
  handled = share.length;
  if (waiting.length > 0) setImmediate(nextRound);
  for (const close of share) close();
}

/**
 * Applies the same rate limit to connection resets. Node.js has no event for a reset: it stops reading and calls
 * `destroy` with the read error, so that method is overridden.
 */
export function paceResets(socket: Socket): void {
  socket.destroy = destroyPaced;
}

function destroyPaced(this: Socket, error?: NodeJS.ErrnoException): Socket {
  const { destroy } = Socket.prototype;
  if (error?.syscall !== 'read') return destroy.call(this, error);
  paceHangUp(() => destroy.call(this, error));
  return this;
}
