/**
 * Runs a callback as soon as the chunk that is being read has been handled. Nearly every turn of a node starts with a
 * chunk from a socket and can end in the same call, whereas `process.nextTick` makes Node.js enter JavaScript again.
 */
import type { ChannelHandler } from '../../base/ports.ts';

let isReading = false;
let due: (() => void) | null = null;

/** Schedules `run` for after the current event and before the next one, like `process.nextTick`. */
export function afterRead(run: () => void): void {
  if (isReading && due === null) due = run;
  else process.nextTick(run);
}

/**
 * Passes a chunk from a socket to its handler, and then runs the callback that the handler scheduled, if any. If the
 * handler throws, the callback is left to a tick, so that a process that exits on the error sends nothing more.
 */
export function deliverChunk(handler: ChannelHandler, chunk: Uint8Array): void {
  isReading = true;
  try {
    handler.received(chunk);
  } catch (error) {
    const run = finishRead();
    if (run !== null) process.nextTick(run);
    throw error;
  }
  finishRead()?.();
}

function finishRead(): (() => void) | null {
  const run = due;
  isReading = false;
  due = null;
  return run;
}
