/** Writes to a standard stream from the thread pool, because `process.stdout` and `process.stderr` can block. */
import { write } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';

const FULL_PIPE_RETRY_MS = 50;

/** Resolves when all of `text` has been written to the descriptor, or when a write has failed, as on a closed pipe. */
export async function writeInBackground(fd: number, text: string): Promise<void> {
  let rest = Buffer.from(text);
  while (rest.length > 0) {
    try {
      rest = rest.subarray((await promisify(write)(fd, rest)).bytesWritten);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') return;
      await sleep(FULL_PIPE_RETRY_MS);
    }
  }
}
