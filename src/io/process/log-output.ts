/**
 * Where the log goes: standard output, at once, and without ever waiting for it. What it does not take now (its reader has
 * stopped, the disk is full) is kept and tried again; lines beyond what is kept are dropped and counted.
 */
import { constants, fstatSync, openSync } from 'node:fs';
import { type DestinationStream, pino } from 'pino';

const STANDARD_OUTPUT = 1;
const KEPT_BYTES_MAX: number = 1024 * 1024;
const AGAIN_MS = 100;
/** So many times 100 ms a process that ends waits for a reader that is merely slow. */
const LAST_TRIES = 10;

/** Told when everything kept has been written: how many lines are missing before it, and since when. */
export type TellDropped = (lines: number, since: Date) => void;

/** One for the process: what is kept of one line must come before any other. */
export function openLogOutput(tellDropped: TellDropped): DestinationStream {
  let dropped = 0;
  let since = new Date();
  let timer: NodeJS.Timeout | null = null;
  let tries = 0;
  const output = pino.destination({
    dest: descriptor(),
    sync: true,
    maxLength: KEPT_BYTES_MAX,
    retryEAGAIN: () => {
      tries -= 1;
      return tries >= 0;
    },
  });
  const again = (): void => {
    timer = null;
    output.write(''); // writes what is kept; an error sets the timer again
    if (timer !== null || dropped === 0) return;
    const lines = dropped;
    dropped = 0;
    tellDropped(lines, since);
  };
  // Pino's own listener would throw the error, and write nothing more once a reader has gone: a named pipe may get another.
  output.removeAllListeners('error');
  output.on('error', () => {
    timer ??= setTimeout(again, AGAIN_MS).unref();
  });
  output.on('drop', () => {
    if (dropped === 0) since = new Date();
    dropped += 1;
  });
  process.once('exit', () => {
    tries = LAST_TRIES;
    if (timer !== null) again();
  });
  return output;
}

/**
 * One on which a write never waits. A pipe or a terminal is opened once more, so that others who write to it notice
 * nothing. Where that cannot be (a socket, another user's pipe, no Linux), Node.js makes a pipe or socket so when it
 * opens `process.stdout`. A file stays as it is, with the place up to which it is written.
 */
function descriptor(): number {
  if (fstatSync(STANDARD_OUTPUT).isFile()) return STANDARD_OUTPUT;
  try {
    const { O_WRONLY, O_NONBLOCK, O_NOCTTY } = constants;
    return openSync(`/proc/self/fd/${STANDARD_OUTPUT}`, O_WRONLY | O_NONBLOCK | O_NOCTTY);
  } catch {
    void process.stdout;
    return STANDARD_OUTPUT;
  }
}
