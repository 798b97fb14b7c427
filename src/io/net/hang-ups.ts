/**
 * Channels that the other side has ended are closed a few in each round of the event loop. Thousands end at one moment when a
 * proxy restarts, and closing them in one go would hold up requests and heartbeats for half a second.
 */
import { Socket } from 'node:net';

export const HANG_UPS_PER_ROUND = 32;

/** Fake timers of a program's tests would lose a round, and with it all later ones. */
const { setImmediate } = globalThis;
const waiting: (() => void)[] = [];
let handled = 0;

/** Runs `close` at once, or in a later round when a share has been used up since the last wait. */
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

/** Node has no event for a reset: it stops reading, and calls `destroy` with the error of the read. */
export function paceResets(socket: Socket): void {
  socket.destroy = destroyPaced;
}

function destroyPaced(this: Socket, error?: NodeJS.ErrnoException): Socket {
  const { destroy } = Socket.prototype;
  if (error?.syscall !== 'read') return destroy.call(this, error);
  paceHangUp(() => destroy.call(this, error));
  return this;
}
